"""download.py SOCKET FILE: saves the node's OpenAPI document."""
import pathlib
import sys

import httpx

client = httpx.Client(transport=httpx.HTTPTransport(uds=sys.argv[1]), timeout=180)
pathlib.Path(sys.argv[2]).write_bytes(client.get("http://localhost/api/v1/openapi.json").raise_for_status().content)
