"""The S3 server of the benchmarks behaves like a cloud store."""

import contextlib
import http.client
import os
import ssl
import time
import urllib.parse

import pytest

import store_tls
from delayed_s3 import tls_proxy
from harness import delaying_proxy
from harness.synthetic_s3 import GENERATED, SyntheticS3

LATENCY_MS = 30


@pytest.fixture
def proxy(monkeypatch):
    monkeypatch.setattr(os, "environ", dict(os.environ))  # the proxy sets the variables that name its CA
    with SyntheticS3(1, lambda _: "key") as store:
        yield tls_proxy(store.port, LATENCY_MS)


def trusted() -> ssl.SSLContext:
    return ssl.create_default_context(cafile=store_tls.trust_variables()["SSL_CERT_FILE"])


def client_of(url: str):
    address = urllib.parse.urlsplit(url).netloc
    return contextlib.closing(http.client.HTTPSConnection(address, timeout=60, context=trusted()))


def read(client) -> bytes:
    client.request("GET", "/tree/key")
    return client.getresponse().read()


def test_clients_trust_the_whole_bundle_and_one_more_authority():
    system = ssl.create_default_context(cafile=store_tls.SYSTEM_BUNDLE)
    assert len(trusted().get_ca_certs()) == len(system.get_ca_certs()) + 1 > 100


def test_a_new_connection_is_counted_and_costs_two_round_trips(proxy, monkeypatch):
    monkeypatch.setattr(delaying_proxy, "IDLE_S", 600)
    with client_of(proxy.endpoint) as client:
        start_s = time.monotonic()
        client.connect()
        assert time.monotonic() - start_s >= 2 * LATENCY_MS / 1000
        assert read(client) == read(client) == GENERATED.data
    assert (proxy.connections, [request.text for request in proxy.requests]) == (1, ["GET key"] * 2)


def test_an_idle_connection_is_closed(proxy, monkeypatch):
    monkeypatch.setattr(delaying_proxy, "IDLE_S", 0.05)
    with client_of(proxy.endpoint) as client:
        client.connect()
        assert client.sock.recv(1) == b""


def test_a_tunnel_serves_any_endpoint(proxy):
    with client_of(proxy.tunnel()) as client:
        client.set_tunnel("127.0.0.1", 1)
        assert read(client) == GENERATED.data
