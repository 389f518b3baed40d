"""Debian's nginx as a reverse proxy in front of an S3 store."""

import contextlib
import socket
from collections.abc import Iterator
from pathlib import Path

from harness.support import ServerProcess, reserved_port, server_directory

MAIN = """daemon off;
master_process off;
pid {home}/pid;
events {{}}
http {{
  access_log off;
  client_max_body_size 0;
  client_body_temp_path {home}/body;
  proxy_temp_path {home}/proxy;
  fastcgi_temp_path {home}/fastcgi;
  scgi_temp_path {home}/scgi;
  uwsgi_temp_path {home}/uwsgi;
  proxy_cache_path {home}/cache keys_zone=replies:1m;
  server {{
    listen 127.0.0.1:{port};
    location / {{
      proxy_pass {store};
      proxy_http_version 1.1;
      proxy_set_header Host $http_host;
      {directives}
    }}
  }}
}}
"""


@contextlib.contextmanager
def running_nginx(store: str, directives: str) -> Iterator[str]:
    """Yields the URL of a proxy for the URL `store`. `directives` may use the cache zone "replies"."""
    with server_directory() as home, reserved_port() as port:
        config = Path(home) / "nginx.conf"
        config.write_text(MAIN.format(home=home, port=port, store=store, directives=directives))

        def listens() -> bool:
            with socket.socket() as client:
                return client.connect_ex(("127.0.0.1", port)) == 0

        with ServerProcess(["/usr/sbin/nginx", "-e", "stderr", "-c", config], listens):
            yield f"http://127.0.0.1:{port}"
