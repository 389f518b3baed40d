"""Handlers for a proxy (s3_proxy.py). Each breaks an assumption that store_features.h describes.

A deviation is a function of a request and of `forward`, which sends a request to a conforming store.
"""

import base64
import contextlib
import copy
import dataclasses
import hashlib
import re
import time
import zlib
from urllib.parse import unquote, unquote_plus

from harness.s3_deployed import unsigned_headers
from harness.s3_faults import error_reply
from harness.s3_proxy import DENIED, NOT_IMPLEMENTED, Request, endpoint
from harness.s3_stores import Store

PAGE_ENTRIES = 6
CONDITION_FAILED = (412, {}, b"<Error><Code>PreconditionFailed</Code></Error>")
INVALID = (400, {}, b"<Error><Code>InvalidRequest</Code></Error>")


@contextlib.contextmanager
def deviating(store: Store, deviation):
    """Yields the Store behind the proxy. Fails unless the deviation has changed a request or a reply.

    The proxy signs each request again. So it refuses unsigned headers itself, as Ceph does, and fails if it saw any.
    """
    changed, unsigned = [], set()

    def respond(request):
        if names := unsigned_headers(request):
            unsigned.update(names)
            return DENIED
        original, exchanges = copy.deepcopy(request), []

        def forward(sent):
            exchanges.append((sent, store.send(sent)))
            return exchanges[-1][1]

        reply = deviation(request, forward)
        changed.append(exchanges != [(original, reply)])
        return reply

    with endpoint(respond) as url:
        yield dataclasses.replace(store, endpoint=url)
    assert not unsigned, f"headers were not signed: {unsigned}"
    assert any(changed), "the deviation had no effect"


def both(outer, inner):
    return lambda request, forward: outer(request, lambda sent: inner(sent, forward))


def answers(reply, applies):
    return lambda request, forward: reply if applies(request) else forward(request)


def rejects(*names: str, reply=NOT_IMPLEMENTED):
    """Refuses the requests that have one of these headers or parameters."""
    return answers(reply, lambda request: {*request.headers, *request.query} & {*names})


def ignores(*names: str):
    def deviation(request, forward):
        for name in names:
            request.headers.pop(name, None)
            request.query.pop(name, None)
        return forward(request)

    return deviation


def edits_body(document: bytes, pattern: bytes, replacement: bytes):
    def deviation(request, forward):
        status, headers, body = forward(request)
        return status, headers, re.sub(pattern, replacement, body) if document in body[:200] else body

    return deviation


def edits_header(name: str, edit, methods=("GET", "HEAD", "PUT", "POST")):
    """`edit` returns the new value, or None to remove the header."""

    def deviation(request, forward):
        status, headers, body = forward(request)
        if name in headers and request.method in methods:
            headers = {key: value for key, value in {**headers, name: edit(headers[name])}.items() if value is not None}
        return status, headers, body

    return deviation


def enforces_delete_condition(request, forward):
    if request.method == "DELETE" and (wanted := request.headers.get("if-match")):
        current = forward(Request("HEAD", request.path, {}, {}))[1].get("etag", wanted)
        if current.strip('"') != wanted.strip('"'):
            return CONDITION_FAILED
    return forward(request)


def refuses_quotes(*methods: str):
    return answers(
        CONDITION_FAILED, lambda request: request.method in methods and '"' in request.headers.get("if-match", "")
    )


def refuses_etags_in_batches(request, forward):
    if "delete" not in request.query or b"<ETag>" not in request.body:
        return forward(request)
    errors = [
        b"<Error>%s<Code>PreconditionFailed</Code></Error>" % key for key in re.findall(b"<Key>.*?</Key>", request.body)
    ]
    return 200, {}, b"<DeleteResult>%s</DeleteResult>" % b"".join(errors)


def demands_checksum(request, forward):
    if "delete" not in request.query and (request.method != "PUT" or "x-amz-copy-source" in request.headers):
        return forward(request)
    if "content-md5" not in request.headers:
        return INVALID
    status, headers, body = forward(request)  # the store verifies the value
    return status, {**headers, "x-amz-object-lock-mode": "GOVERNANCE"}, body


def encrypts(request, forward):
    """With a KMS key, the ETag is not the MD5, and changes with each write and copy."""
    if (request.method == "PUT" and not request.query) or "uploads" in request.query:
        request.headers["x-amz-server-side-encryption"] = "aws:kms"
    return forward(request)


def drops_final_slash(request, forward):
    return forward(dataclasses.replace(request, path=request.path.removesuffix("/")))


def claims_to_be_aws(request, forward):
    status, headers, body = forward(request)
    return status, {**headers, "server": "AmazonS3"}, body


def denies_missing_keys(request, forward):
    reply = forward(request)
    return DENIED if reply[0] == 404 and request.method in ("GET", "HEAD") else reply


@dataclasses.dataclass(frozen=True)
class Pages:
    """Lists in short pages. `order` is the sort key for an entry's name and time."""

    order: object = lambda name, time: name
    sorts_each_page: bool = False
    starts_empty: bool = False

    def __call__(self, request, forward):
        if "prefix" not in request.query:
            return forward(request)
        query = dict(request.query)
        token, size = query.pop("continuation-token", None), min(int(query.pop("max-keys", 1000)), PAGE_ENTRIES)
        status, headers, body = forward(dataclasses.replace(request, query=query))
        entry = re.compile(r"(<(Contents|CommonPrefixes)><\w+>(.*?)</\w+>(?:<LastModified>(.*?)<)?.*?</\2>)")
        entries = sorted(
            (self.order(unquote_plus(name), time), unquote_plus(name), xml)
            for xml, _, name, time in entry.findall(body.decode())
        )
        # The token is a sort key and no index, so that a concurrent write shifts nothing.
        entries = [item for item in entries if item[0] > bytes.fromhex(token or "").decode()]
        page = [] if self.starts_empty and not token else entries[:size]
        text = "".join(item[2] for item in (sorted(page, key=lambda item: item[1]) if self.sorts_each_page else page))
        text += f"<IsTruncated>{str(len(page) < len(entries)).lower()}</IsTruncated>"
        if len(page) < len(entries):
            text += f"<NextContinuationToken>{page[-1][0].encode().hex() if page else '00'}</NextContinuationToken>"
        return status, headers, entry.sub("", body.decode()).replace("<IsTruncated>false</IsTruncated>", text).encode()


def by_hash(name: str, _time: str) -> str:
    """Leaves out the random parts of a key, so that each run has the same order."""
    return f"{zlib.crc32(re.sub('[0-9a-f-]{32,}', '', name).encode()):08x}{name}"


def restarts_directory_listings(request, forward):
    if "delimiter" in request.query:
        request.query.pop("continuation-token", None)
    return forward(request)


def reports_error_with_200(applies):
    return answers((200, {}, b"<Error><Code>InternalError</Code></Error>"), applies)


def refuses_path_style(code: str):
    """The bucket must be in the host name, as at Volcengine TOS, Alibaba OSS and Tencent COS. Use it via localhost."""

    def deviation(request, forward):
        if not request.headers["host"].startswith("tree."):
            return error_reply(403, code)
        return forward(dataclasses.replace(request, path=f"/tree{request.path}"))

    return deviation


def throttles_once(code: str, applies):
    """Answers the first such request with 503 and this code."""
    throttled = []

    def deviation(request, forward):
        if throttled or not applies(request):
            return forward(request)
        throttled.append(request)
        return error_reply(503, code)

    return deviation


def upper_case_etags(request, forward):
    """As at Alibaba OSS. An ETag in lower case matches nothing."""
    md5, in_xml = "[0-9a-fA-F]{32}", rb"(?<=<ETag>).*?(?=</ETag>)"
    if re.search("[a-f]", "".join(re.findall(md5, request.headers.get("if-match", "")))):
        return CONDITION_FAILED
    headers = {name: value.lower() if name == "if-match" else value for name, value in request.headers.items()}
    body = request.body
    if request.method == "POST":
        body = re.sub(in_xml, lambda etag: etag[0].lower(), body)
        if "content-md5" in headers:
            headers["content-md5"] = base64.b64encode(hashlib.md5(body).digest()).decode()
    status, headers, body = forward(dataclasses.replace(request, headers=headers, body=body))
    if "etag" in headers:
        headers = {**headers, "etag": headers["etag"].upper()}
    if request.method != "GET" or request.query:
        body = re.sub(in_xml, lambda etag: re.sub(md5.encode(), lambda digits: digits[0].upper(), etag[0]), body)
    return status, headers, body


class LateListings:
    """A listing lacks each object that was created in the last `delay_s`, as can happen at Tencent COS."""

    def __init__(self, delay_s: float):
        self.delay_s, self._created = delay_s, {}

    def __call__(self, request, forward):
        if request.method == "PUT" and forward(Request("HEAD", request.path, {}, {}))[0] == 404:
            self._created[unquote(request.path).removeprefix("/tree/")] = time.monotonic()
        now = time.monotonic()
        status, headers, body = forward(request)

        def unless_new(entry: re.Match) -> bytes:
            created = self._created.get(unquote_plus(entry[1].decode()))
            return b"" if created and now < created + self.delay_s else entry[0]

        if "prefix" in request.query:
            body = re.sub(rb"<Contents><Key>(.*?)</Key>.*?</Contents>", unless_new, body)
        return status, headers, body


BY_TIME = both(claims_to_be_aws, Pages(lambda name, time: time + name))  # as rclone does
READ_ONLY = answers(DENIED, lambda request: request.method not in ("GET", "HEAD"))
CEPH = both(refuses_quotes("PUT"), edits_body(b"<CompleteMultipartUploadResult", b"<ETag>.*</ETag>", b"<ETag></ETag>"))
OSS = both(
    answers(
        NOT_IMPLEMENTED, lambda request: request.method == "PUT" and {"if-match", "if-none-match"} & {*request.headers}
    ),
    upper_case_etags,
)

CONDITIONS = {
    "ceph": both(CEPH, edits_header("etag", lambda _: None, ["POST"])),
    "quotes_refused": both(refuses_quotes("GET", "PUT", "POST", "DELETE"), enforces_delete_condition),
    "quotes_needed": both(
        answers(INVALID, lambda request: '"' not in request.headers.get("if-match", '"')), enforces_delete_condition
    ),
    "conditions_always_false": both(
        rejects("if-match", "if-none-match", reply=CONDITION_FAILED), refuses_etags_in_batches
    ),
    "conditions_invalid": rejects("if-match", "if-none-match", reply=INVALID),
    "conditions_ignored": ignores("if-match", "if-none-match"),
}

LISTINGS = {
    "short_pages": Pages(),
    "empty_pages": Pages(starts_empty=True),
    "order_by_time": BY_TIME,
    "order_by_directory": Pages(lambda name, time: name.replace("/", "\1")),
    "order_by_hash": Pages(by_hash),
    "order_only_in_pages": Pages(by_hash, sorts_each_page=True),
    "start_after_ignored": both(ignores("start-after"), Pages()),
    "delimiter_ignored": both(ignores("delimiter"), Pages()),
    "directory_listing_restarts": both(restarts_directory_listings, Pages()),
    "truncation_not_flagged": both(edits_body(b"<ListBucketResult", b"<IsTruncated>true</IsTruncated>", b""), Pages()),
    "encoding_ignored": ignores("encoding-type"),
    "encoding_not_confirmed": edits_body(b"<ListBucketResult", b"<EncodingType>url</EncodingType>", b""),
}

OBJECTS = {
    "checksum_needed": demands_checksum,
    "max_keys_ignored": ignores("max-keys"),
    "missing_keys_denied": both(denies_missing_keys, BY_TIME),
    "weak_etags": edits_header("etag", lambda etag: f"W/{etag}"),
    "etags_not_md5": encrypts,
    "etags_in_upper_case": upper_case_etags,
    "etags_changed_in_reads": edits_header("etag", lambda etag: etag[:-1] + '-gzip"', ["GET", "HEAD"]),
    "etags_missing_in_listings": edits_body(b"<ListBucketResult", b"<ETag>.*?</ETag>", b""),
    "etags_changed_in_listings": edits_body(b"<ListBucketResult", b"<ETag>", b"<ETag>x"),
    "etags_changed_in_copies": edits_body(b"<CopyObjectResult", b"<ETag>", b"<ETag>x"),
    "date_missing": edits_header("date", lambda _: None),
    "range_ignored": ignores("range"),
    "metadata_dropped": ignores("x-amz-meta-ragfs-write"),
    "markers_become_files": drops_final_slash,
    "batch_delete_rejected": rejects("delete"),
    "copy_ignored": ignores("x-amz-copy-source"),
    "upload_reply_renamed": edits_body(b"<InitiateMultipartUploadResult", b"UploadResult", b"Upload"),
    "multipart_rejected": rejects("uploads"),
}
