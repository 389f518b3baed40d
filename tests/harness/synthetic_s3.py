"""An S3 server whose objects are computed, so that a bucket with millions of them needs no time or space to create.

It serves one bucket with path-style URLs, keeps written objects in memory, and checks no signatures. It is for counting
and delaying requests. Tests of the protocol need a real server (s3_servers.py).
"""

import asyncio
import bisect
import contextlib
import hashlib
import html
import itertools
import re
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import NamedTuple
from urllib.parse import parse_qsl, unquote

PAGE_KEYS = 1000
CONTENT_BYTES = 2500
LAST_CHARACTER = "\U0010ffff"
END = LAST_CHARACTER * 2  # sorts after every key


@dataclass(slots=True)
class Request:
    client: str  # the access key
    method: str  # or "LIST", or "LIST-RECURSIVE"
    key: str  # of a listing: its prefix
    time_s: float  # of time.monotonic()
    reply_s: float = float("inf")
    listed: int = 0  # the number of keys and prefixes in the reply
    is_continuation: bool = False  # of a listing

    @property
    def is_epoch(self) -> bool:
        return self.key.endswith(".ragfs-s3-epoch")


class Object(NamedTuple):
    data: bytes
    etag: str
    time_s: int

    def xml(self) -> str:
        modified = time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(self.time_s))
        return f'<LastModified>{modified}</LastModified><ETag>"{self.etag}"</ETag><Size>{len(self.data)}</Size>'


def new_object(data: bytes, time_s: float) -> Object:
    return Object(data, hashlib.md5(data).hexdigest(), int(time_s))


GENERATED = new_object((b"Some ordinary words about the topic of this page.\n" * 50)[:CONTENT_BYTES], 1_700_000_000)
GENERATED_XML = GENERATED.xml()


def http_time(time_s: float) -> str:
    return time.strftime("%a, %d %b %Y %H:%M:%S GMT", time.gmtime(time_s))


def error(status: int, code: str) -> tuple[int, str, bytes]:
    return status, "Content-Type: application/xml\r\n", f"<Error><Code>{code}</Code></Error>".encode()


class Cursor:
    """A position in the ascending keys `key_at(0)` to `key_at(count - 1)`. `key` is END after the last one."""

    def __init__(self, count: int, key_at: Callable[[int], str], start: str):
        self._count, self._key_at = count, key_at
        self._move_to(0)
        self.seek(start)

    def advance(self) -> None:
        self._move_to(self._number + 1)

    def seek(self, key: str) -> None:
        """Skips the keys before `key`."""
        if self.key < key:  # a search computes about 20 keys
            self._move_to(bisect.bisect_left(range(self._count), key, self._number, key=self._key_at))

    def _move_to(self, number: int) -> None:
        self._number, self.key = number, self._key_at(number) if number < self._count else END


class Objects:
    """The keys `key_at(0)` to `key_at(count - 1)`, which must ascend, and the changes to them. Not thread-safe."""

    def __init__(self, count: int, key_at: Callable[[int], str]):
        self._count, self._key_at = count, key_at
        self._changes: dict[str, Object | None] = {}
        self._added: list[str] = []  # sorted

    def get(self, key: str) -> Object | None:
        if key in self._changes:
            return self._changes[key]
        return GENERATED if self._is_generated(key) else None

    def set(self, key: str, value: Object | None) -> None:
        if self._is_generated(key):
            self._changes[key] = value
        elif value:
            if key not in self._changes:
                bisect.insort(self._added, key)
            self._changes[key] = value
        elif self._changes.pop(key, None):
            del self._added[bisect.bisect_left(self._added, key)]

    def listing(self, prefix: str, start: str, by_directory: bool) -> Iterator[tuple[str, str]]:
        """Yields the last key that each entry covers, and its XML."""
        generated, added = (
            Cursor(count, key_at, max(prefix, start))
            for count, key_at in ((self._count, self._key_at), (len(self._added), self._added.__getitem__))
        )
        while (key := min(generated.key, added.key)) != END and key.startswith(prefix):
            (generated if key == generated.key else added).advance()
            if not (value := self._changes.get(key, GENERATED)):
                continue
            if by_directory and (end := key.find("/", len(prefix)) + 1):
                last = key[:end] + LAST_CHARACTER
                yield last, f"<CommonPrefixes><Prefix>{html.escape(key[:end])}</Prefix></CommonPrefixes>"
                generated.seek(last)
                added.seek(last)
            elif value is GENERATED:
                yield key, f"<Contents><Key>{key}</Key>{GENERATED_XML}</Contents>"
            else:
                yield key, f"<Contents><Key>{html.escape(key)}</Key>{value.xml()}</Contents>"

    def _is_generated(self, key: str) -> bool:
        return Cursor(self._count, self._key_at, key).key == key


class LoopbackServer:
    """Runs serve() for each connection to `port`, on a thread of its own, during a `with` block."""

    def __enter__(self):
        started = threading.Event()
        self._connections = set()  # the event loop keeps only weak references to tasks
        self._thread = threading.Thread(target=asyncio.run, args=(self._run(started),), daemon=True)
        self._thread.start()
        started.wait()
        return self

    def __exit__(self, *_error):
        self._loop.call_soon_threadsafe(self._stopped.set)
        self._thread.join()

    async def serve(self, reader, writer) -> None:
        raise NotImplementedError

    async def _run(self, started: threading.Event) -> None:
        self._loop, self._stopped = asyncio.get_running_loop(), asyncio.Event()
        with contextlib.closing(await asyncio.start_server(self._accept, "127.0.0.1", 0, backlog=1024)) as listener:
            self.port = listener.sockets[0].getsockname()[1]
            started.set()
            await self._stopped.wait()

    async def _accept(self, reader, writer) -> None:
        self._connections.add(asyncio.current_task())
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError, asyncio.CancelledError):
            await self.serve(reader, writer)
        self._connections.remove(asyncio.current_task())


class SyntheticS3(LoopbackServer):
    """Any thread may read `requests` and replace the three functions, which apply after a request has taken effect."""

    def __init__(self, count: int, key_at: Callable[[int], str]):
        self._objects = Objects(count, key_at)
        self.requests: list[Request] = []
        self.delay_s: Callable[[Request], float] = lambda _: 0
        self.holds: Callable[[Request], bool] = lambda _: False  # the reply waits for as long as this is true
        self.loses_reply: Callable[[Request], bool] = lambda _: False

    @property
    def endpoint(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    def store(self, key: str, data: bytes, age_s: float = 0) -> None:
        """Only while no client is connected, or from a hook such as loses_reply."""
        self._objects.set(key, new_object(data, time.time() - age_s))

    async def serve(self, reader, writer) -> None:
        while True:
            first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().split("\r\n")[:-2]
            method, target, _ = first.split()
            headers = {name.lower(): value.strip() for name, value in (line.split(":", 1) for line in lines)}
            body = await reader.readexactly(int(headers.get("content-length", 0)))
            path, _, query = target.partition("?")
            client = headers.get("authorization", "").partition("Credential=")[2].partition("/")[0]
            request = Request(client, method, unquote(path[1:].partition("/")[2]), time.monotonic())
            status, fields, data = self._answer(request, dict(parse_qsl(query, keep_blank_values=True)), headers, body)
            head = (
                f"HTTP/1.1 {status} -\r\nServer: MinIO\r\nDate: {http_time(time.time())}\r\n{fields}"
                f"Content-Length: {len(data)}\r\n\r\n"
            )
            if not query.startswith("versioning"):  # a mount asks once, and not at AWS
                self.requests.append(request)
            if delay_s := self.delay_s(request):
                await asyncio.sleep(delay_s)
            while self.holds(request):
                await asyncio.sleep(0.01)
            if self.loses_reply(request):
                return writer.write(head[:20].encode())  # libcurl would silently repeat a request without any reply
            request.reply_s = time.monotonic()
            writer.write(head.encode() + (b"" if method == "HEAD" else data))

    def _answer(self, request: Request, query: dict, headers: dict, body: bytes) -> tuple[int, str, bytes]:
        if "list-type" in query:
            return 200, "", self._list(request, query).encode()
        if "delete" in query:
            return 200, "", self._delete_many(body.decode()).encode()
        if query:
            return error(501, "NotImplemented")
        old = self._objects.get(request.key)
        if not old and (request.method in ("GET", "HEAD") or "if-match" in headers):
            return error(404, "NoSuchKey") if request.key else (200, "", b"")
        if old and (headers.get("if-none-match") == "*" or headers.get("if-match", old.etag).strip('"') != old.etag):
            return error(412, "PreconditionFailed")
        if request.method == "PUT":
            return self._put(request.key, headers, body)
        if request.method == "DELETE":
            self._objects.set(request.key, None)
            return 204, "", b""
        return self._get(old, headers.get("range"))

    @staticmethod
    def _get(value: Object, byte_range: str | None) -> tuple[int, str, bytes]:
        fields, size = f'ETag: "{value.etag}"\r\nLast-Modified: {http_time(value.time_s)}\r\n', len(value.data)
        if not byte_range:
            return 200, fields, value.data
        first, last = (int(text or size) for text in byte_range.removeprefix("bytes=").split("-"))
        if first >= size:
            return error(416, "InvalidRange")
        return (
            206,
            f"{fields}Content-Range: bytes {first}-{min(last, size - 1)}/{size}\r\n",
            value.data[first : last + 1],
        )

    def _put(self, key: str, headers: dict, body: bytes) -> tuple[int, str, bytes]:
        if source := headers.get("x-amz-copy-source"):
            if not (original := self._objects.get(unquote(source).lstrip("/").partition("/")[2])):
                return error(404, "NoSuchKey")
            body = original.data
        value = new_object(body, time.time())
        self._objects.set(key, value)
        reply = f"<CopyObjectResult>{value.xml()}</CopyObjectResult>" if source else ""
        return 200, f'ETag: "{value.etag}"\r\n', reply.encode()

    def _delete_many(self, body: str) -> str:
        results = []
        for key, condition in re.findall("<Key>(.*?)</Key>(.*?)</Object>", body):
            old = self._objects.get(html.unescape(key))
            if old and "<ETag>" in condition and old.etag not in condition:
                results.append(f"<Error><Key>{key}</Key><Code>PreconditionFailed</Code></Error>")
            else:
                self._objects.set(html.unescape(key), None)
                results.append(f"<Deleted><Key>{key}</Key></Deleted>")
        return f"<DeleteResult>{''.join(results)}</DeleteResult>"

    def _list(self, request: Request, query: dict) -> str:
        delimiter = query.get("delimiter", "")
        request.method, request.key = "LIST" if delimiter else "LIST-RECURSIVE", query.get("prefix", "")
        after = bytes.fromhex(query.get("continuation-token", "")).decode() or query.get("start-after", "")
        entries = self._objects.listing(request.key, after + "\0", bool(delimiter))
        page = list(itertools.islice(entries, min(int(query.get("max-keys", PAGE_KEYS)), PAGE_KEYS)))
        request.listed, request.is_continuation = len(page), "continuation-token" in query
        rest = ""
        if page and next(entries, None):
            token = page[-1][0].encode().hex()
            rest = f"<IsTruncated>true</IsTruncated><NextContinuationToken>{token}</NextContinuationToken>"
        listed = "".join(xml for _, xml in page)
        return f"<ListBucketResult><Delimiter>{delimiter}</Delimiter>{rest}{listed}</ListBucketResult>"
