"""A web program that keeps orders in the database that its first argument names, and listens on the port in the second.

It ends at SIGTERM without finishing its requests.
"""

import os
import queue
import signal
import socket
import sqlite3
import sys
import threading
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

import psycopg2

SQL = {
    "create": "create table if not exists orders (id serial primary key, name text)",
    "add": "insert into orders (name) values (%s)",
    "last": "select max(id) from orders",
    "all": "select name from orders",
}
REDIS = {"create": "llen orders", "add": "rpush orders {}", "last": "llen orders", "all": "lrange orders 0 -1"}
IDLE = queue.SimpleQueue()
ONE_WRITER = threading.Lock()


def idle_or(connect):
    try:
        return IDLE.get_nowait()
    except queue.Empty:
        return connect()


def in_postgres(action, *values):
    connection = idle_or(lambda: psycopg2.connect(host=os.environ.get("PGHOST", "db"), user="app", dbname="postgres", connect_timeout=3))
    connection.autocommit = True
    with connection.cursor() as cursor:
        cursor.execute(SQL[action], values)
        rows = cursor.fetchall() if cursor.description else []
    IDLE.put(connection)
    return [str(row[0]) for row in rows]


def in_sqlite(action, *values):
    with ONE_WRITER:
        connection = idle_or(lambda: sqlite3.connect("/data/shop.db", isolation_level=None, check_same_thread=False))
        connection.execute("pragma journal_mode = wal")
        rows = connection.execute(SQL[action].replace("%s", "?").replace("serial", "integer"), values).fetchall()
        IDLE.put(connection)
    return [str(row[0]) for row in rows]


def in_redis(action, *values):
    connection = idle_or(lambda: socket.create_connection(("db", 6379), timeout=3).makefile("rw"))
    print(REDIS[action].format(*values), file=connection, flush=True)
    first = connection.readline()
    if not first.startswith((":", "*")):
        raise OSError(first)
    # Each item of a list follows a line with its length.
    lines = [connection.readline().strip() for _ in range(2 * int(first[1:]) if first[0] == "*" else 0)]
    IDLE.put(connection)
    return lines[1::2]


STORE = {"postgres": in_postgres, "redis": in_redis, "sqlite": in_sqlite}[sys.argv[1]]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        self.answer({"/": "last", "/all": "all", "/ready": None}[self.path])

    def do_POST(self):
        name = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if self.path == "/table":
            self.answer("create")
        else:
            self.answer("add", name)

    def answer(self, action, *values):
        try:
            status, body = 200, "\n".join(STORE(action, *values)) if action else ""
        except (psycopg2.Error, sqlite3.Error, OSError) as error:
            status, body = 500, str(error)
        self.wfile.write(f"HTTP/1.1 {status} -\r\nContent-Length: {len(body.encode())}\r\n\r\n{body}".encode())


class Server(ThreadingTCPServer):
    request_queue_size = 128


print("the shop starts", flush=True)
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
Server(("", int(sys.argv[2]) if len(sys.argv) > 2 else 8080), Handler).serve_forever()
