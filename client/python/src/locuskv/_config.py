"""The addresses and credentials of a client, with their defaults from the environment."""

import os
import re
import ssl
from collections.abc import Sequence

import httpx

File = str | os.PathLike[str]


def node_urls(given: str | Sequence[str] | None) -> list[str]:
    if given is None:
        given = os.getenv("LOCUS_URL") or "http://127.0.0.1:27400"
    urls = [url.strip().rstrip("/") for url in (given.split(",") if isinstance(given, str) else given)]
    if not urls:
        raise ValueError("a client needs the URL of at least one node")
    for url in urls:
        if "@" in url:
            raise ValueError("a node's URL cannot contain credentials; pass a token instead")
        if not re.fullmatch(r"https?://([\w.-]+|\[.+\])(:\d+)?(/[^?#\s]*)?", url):
            raise ValueError(f"{url!r} is not the URL of a node, such as http://127.0.0.1:27400")
    return urls


def headers(token: str | None) -> dict[str, str]:
    token = (os.getenv("LOCUS_TOKEN", "") if token is None else token).strip()
    return {"Authorization": f"Bearer {header_text('token', token)}"} if token else {}


def header_text(argument: str, text: str) -> str:
    """Returns text that a header can carry unchanged. The error does not show it, because it may be secret."""
    if not (isinstance(text, str) and text and text.isascii() and text.isprintable() and text == text.strip(' "')):
        raise ValueError(f"{argument} must be a string of printable ASCII, without spaces or quotes at its ends")
    return text


def tls_context(urls: list[str], ca: File | None, cert: File | None, key: File | None) -> ssl.SSLContext:
    if not any(url.startswith("https:") for url in urls):
        if ca or cert or key:
            raise ValueError("ca, cert and key need URLs that begin with https://")
        return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # It is not used, and loading the public CAs is slow.
    ca = ca or os.getenv("LOCUS_TLS_CA")
    if not cert:
        cert, key = os.getenv("LOCUS_TLS_CERT"), key or os.getenv("LOCUS_TLS_KEY")
    try:
        context = ssl.create_default_context(cafile=ca) if ca else httpx.create_ssl_context()
        if cert:
            context.load_cert_chain(cert, key or None)
    except OSError as error:
        raise ValueError(f"cannot load the TLS files ({ca=}, {cert=}, {key=}): {error}") from error
    return context
