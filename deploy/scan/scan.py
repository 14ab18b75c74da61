#!/usr/bin/env python3
"""Scans the images that tidepool holds back with Trivy, attaches the reports to them, and admits those that pass.

    scan.py                  takes tidepool's event image.held at SCAN_LISTEN, and scans one image after another
    scan.py NAME@DIGEST...   scans these images; the exit code is 1 if one is not admitted

TIDEPOOL_REGISTRY     the listener for clients (default: http://127.0.0.1:5000)
TIDEPOOL_SERVER       the admin listener (default: http://127.0.0.1:5001)
TIDEPOOL_TOKEN_FILE   the scanner's token, from tidepool token create
SCAN_LISTEN           default: 127.0.0.1:5010
SCAN_HOOK_TOKEN_FILE  the token_file of the webhook
TRIVY_SEVERITY        what keeps an image out (default: CRITICAL); Trivy's other variables count too
"""

import base64
import hashlib
import hmac
import http.server
import json
import os
import pathlib
import queue
import re
import subprocess
import sys
import tempfile
import threading
import urllib.error
import urllib.parse
import urllib.request

REGISTRY = os.environ.get("TIDEPOOL_REGISTRY", "http://127.0.0.1:5000").rstrip("/")
SERVER = os.environ.get("TIDEPOOL_SERVER", "http://127.0.0.1:5001").rstrip("/")
HOST = urllib.parse.urlsplit(REGISTRY).netloc
IMAGE = re.compile(r"([a-z0-9][a-z0-9._:/-]*?)(?::[\w.-]+)?@(sha(?:256|512):[0-9a-f]+)")
MANIFEST = "application/vnd.oci.image.manifest.v1+json"
SARIF = "application/sarif+json"
FOUND = 10  # Trivy's exit code for findings; it ends with 1 if it cannot scan


def secret(variable):
    text = pathlib.Path(os.environ[variable]).read_text().strip() if os.environ.get(variable) else ""
    return text or sys.exit(f"{variable} must name a file with a token")


def login():
    return base64.b64encode(f"scanner:{secret('TIDEPOOL_TOKEN_FILE')}".encode()).decode()


def request(method, url, body=None, media_type="application/octet-stream"):
    req = urllib.request.Request(url, body, {"Content-Type": media_type}, method=method)
    req.add_unredirected_header("Authorization", "Basic " + login())
    try:
        with urllib.request.urlopen(req, timeout=300) as answer:
            return answer.headers, answer.read()
    except urllib.error.HTTPError as e:
        raise RuntimeError(f"{method} {url}: {e.code} {e.read().decode(errors='replace').strip()}") from None


def describe(media_type, data):
    return {"mediaType": media_type, "digest": "sha256:" + hashlib.sha256(data).hexdigest(), "size": len(data)}


def platforms(name, digest):
    """Returns the images of an index. Trivy would scan only one of them, and tidepool admits all."""
    manifest = json.loads(request("GET", f"{REGISTRY}/v2/{name}/manifests/{digest}")[1])
    if "manifests" not in manifest:
        return [digest]
    images = [m for m in manifest["manifests"] if m.get("platform", {}).get("os") != "unknown"]  # those are attestations
    return [d for m in images for d in platforms(name, m["digest"])]


def trivy(image):
    """Returns whether an image passes, and its report."""
    with tempfile.TemporaryDirectory() as work:
        # Not TRIVY_PASSWORD: that would also be sent to the registry of Trivy's database.
        pathlib.Path(work, "config.json").write_text(json.dumps({"auths": {HOST: {"auth": login()}}}))
        report = pathlib.Path(work, "report.sarif")
        command = ["trivy", "image", "--quiet", "--image-src", "remote", "--format", "sarif", "--output", report, "--exit-code", str(FOUND), image]
        code = subprocess.run(command, env={"TRIVY_SEVERITY": "CRITICAL", **os.environ, "DOCKER_CONFIG": work}).returncode
        if code not in (0, FOUND):
            raise RuntimeError(f"trivy has ended with {code}")
        return code == 0, report.read_bytes()


def upload(name, media_type, data):
    blob = describe(media_type, data)
    request("POST", f"{REGISTRY}/v2/{name}/blobs/uploads/?digest={blob['digest']}", data)
    return blob


def attach(name, digest, reports):
    """Pushes the reports as one referrer of the image."""
    headers, image = request("GET", f"{REGISTRY}/v2/{name}/manifests/{digest}")
    layers = [{**upload(name, SARIF, report), "annotations": {"org.opencontainers.image.title": d.replace(":", "-") + ".sarif"}}
              for d, report in reports.items()]
    manifest = json.dumps({
        "schemaVersion": 2, "mediaType": MANIFEST, "artifactType": SARIF, "layers": layers,
        "config": upload(name, "application/vnd.oci.empty.v1+json", b"{}"),
        "subject": {"mediaType": headers["Content-Type"], "digest": digest, "size": len(image)},
    }).encode()
    report = describe(MANIFEST, manifest)["digest"]
    request("PUT", f"{REGISTRY}/v2/{name}/manifests/{report}", manifest, MANIFEST)
    return report


def scan(image):
    """Returns what has become of an image. It is admitted by its digest, because its tag may have moved on."""
    match = IMAGE.fullmatch(image)
    if not match:
        raise ValueError("write it as docker.io/library/alpine@sha256:...")
    name, digest = match.groups()
    results = {d: trivy(f"{HOST}/{name}@{d}") for d in platforms(name, digest)}
    if not results:
        raise ValueError("it has no image to scan")
    report = attach(name, digest, {d: text for d, (_, text) in results.items()})
    if not all(passed for passed, _ in results.values()):
        return False, f"stays held back, see the report {name}@{report}"
    order = {"image": f"{name}@{digest}", "because": f"Trivy's report {report}"}
    request("POST", SERVER + "/api/v1/admit", json.dumps(order).encode(), "application/json")
    return True, "is admitted"


def scan_and_tell(image):
    try:
        admitted, result = scan(image)
    except Exception as e:  # one image must not end the service
        admitted, result = False, f"stays held back, because it cannot be scanned: {e}"
    print(image, result, flush=True)
    return admitted


def serve():
    expected, waiting = ("Bearer " + secret("SCAN_HOOK_TOKEN_FILE")).encode(), queue.Queue()

    class Hook(http.server.BaseHTTPRequestHandler):
        timeout = 10

        def do_POST(self):
            if not hmac.compare_digest(self.headers.get("Authorization", "").encode(), expected):
                return self.send_error(401)
            event = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            if event["type"].endswith(".image.held"):
                waiting.put(event["subject"].partition("@")[0] + "@" + event["data"]["newest"])
            self.send_response(202)  # at once: tidepool waits for ten seconds only
            self.end_headers()

    host, _, port = os.environ.get("SCAN_LISTEN", "127.0.0.1:5010").rpartition(":")
    server = http.server.ThreadingHTTPServer((host, int(port)), Hook)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    print(f"listening at {host}:{port}", flush=True)
    while True:
        scan_and_tell(waiting.get())


if __name__ == "__main__":
    login()
    if len(sys.argv) == 1:
        serve()
    sys.exit(0 if all([scan_and_tell(image) for image in sys.argv[1:]]) else 1)
