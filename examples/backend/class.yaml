# A site with one note, for `roadstead dev` only. GET shows the title and the note; PUT with the password replaces the note.
# Needs python3, and restic for backups.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: notes}
spec:
  version: 1.0.0
  values: {additionalProperties: false, properties: {title: {type: string, default: Notes, maxLength: 40}}}
  requests: {cpu: 50m, memory: 64Mi, pods: 1, largestPod: {cpu: 50m, memory: 64Mi}}
  volumes: [{name: data, size: 1Gi}]
  secrets: [{name: admin, generate: {password: 16}}]
  outputs: {password: {secret: admin, key: password}}
  backup: {store: local, every: 1d}
  retain: 1d
  local:
    web:
      env: {PORT: "{{ port }}", DATA: "{{ volumes.data }}", TITLE: "{{ values.title }}"}
      run:
      - python3
      - -c
      - |
        import hmac, http.server, os, pathlib

        note = pathlib.Path(os.environ["DATA"], "note")
        password = pathlib.Path(os.environ["ROADSTEAD_SECRETS"], "admin/password").read_bytes()

        class Site(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.answer(200, os.environ["TITLE"].encode() + b": " + (note.read_bytes() if note.exists() else b"(empty)"))

            def do_PUT(self):
                text = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                if not hmac.compare_digest(self.headers.get("Password", "").encode(), password):
                    return self.answer(403, b"wrong password")
                note.write_bytes(text)
                self.do_GET()

            def answer(self, status, text):
                self.send_response(status)
                self.send_header("Content-Length", len(text) + 1)
                self.end_headers()
                self.wfile.write(text + b"\n")

        http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Site).serve_forever()
