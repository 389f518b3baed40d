"""Runs moto's server with one request at a time. It takes the arguments of `moto_server`.

moto has no locks. A listing fails with status 500 if another request removes a key meanwhile, and upstream's module
does not survive that.
"""

import threading

import moto.server


class SerialApplication(moto.server.DomainDispatcherApplication):
    _request_lock = threading.Lock()

    def __call__(self, environ, start_response):
        with self._request_lock:
            return list(super().__call__(environ, start_response))


moto.server.DomainDispatcherApplication = SerialApplication
moto.server.main()
