"""A web program that keeps orders in PostgreSQL. It ends at SIGTERM without finishing its requests."""

import os
import queue
import signal
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

import psycopg2

IDLE = queue.SimpleQueue()


def query(statement, *values):
    """Runs a statement, and returns its rows after the commit."""
    try:
        connection = IDLE.get_nowait()
    except queue.Empty:
        connection = psycopg2.connect(host="db", user="app", dbname="postgres", connect_timeout=3)
        connection.autocommit = True
    with connection.cursor() as cursor:
        cursor.execute(statement, values)
        rows = cursor.fetchall() if cursor.description else []
    IDLE.put(connection)
    return rows


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        statements = {"/": "select max(id) from orders", "/all": "select name from orders", "/ready": None}
        self.answer(statements[self.path])

    def do_POST(self):
        name = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if self.path == "/table":
            self.answer("create table if not exists orders (id serial primary key, name text)")
        else:
            self.answer("insert into orders (name) values (%s)", name)

    def answer(self, statement, *values):
        try:
            status, body = 200, "\n".join(str(row[0]) for row in query(statement, *values)) if statement else ""
        except psycopg2.Error as error:
            status, body = 500, str(error)
        self.wfile.write(f"HTTP/1.1 {status} -\r\nContent-Length: {len(body.encode())}\r\n\r\n{body}".encode())


class Server(ThreadingTCPServer):
    request_queue_size = 128


signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
Server(("", 8080), Handler).serve_forever()
