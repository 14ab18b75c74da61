#!/usr/bin/env python3
"""Scans the images that tidepool quarantines with Trivy, attaches the reports to them, and admits those that pass.

    scan.py                  takes tidepool's event image.held at SCAN_LISTEN, and scans one image after another
    scan.py NAME@DIGEST...   scans these images; the exit code is 1 if one is not admitted

TIDEPOOL_REGISTRY     the listener for clients (default: http://127.0.0.1:5000)
TIDEPOOL_SERVER       the admin listener (default: http://127.0.0.1:5001)
TIDEPOOL_TOKEN_FILE   the scanner's token, from tidepool token create
SCAN_LISTEN           default: 127.0.0.1:5010
SCAN_HOOK_TOKEN_FILE  the token_file of the webhook
SCAN_RETRY            seconds before a failed scan is first retried, and between looks for missed images (default: 60)
SCAN_WITHOUT_OS       repositories whose images are built from scratch, as patterns with commas: ghcr.io/acme/*
TRIVY_SEVERITY        what keeps an image out (default: CRITICAL); Trivy's other variables count too
"""

from __future__ import annotations

import base64
import dataclasses
import fnmatch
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
import time
import urllib.error
import urllib.parse
import urllib.request
from typing import Any, Dict, Literal

REGISTRY = os.environ.get("TIDEPOOL_REGISTRY", "http://127.0.0.1:5000").rstrip("/")
SERVER = os.environ.get("TIDEPOOL_SERVER", "http://127.0.0.1:5001").rstrip("/")
HOST = urllib.parse.urlsplit(REGISTRY).netloc
RETRY = float(os.environ.get("SCAN_RETRY", "60"))
WITHOUT_OS = os.environ.get("SCAN_WITHOUT_OS", "").replace(",", " ").split()
IMAGE = re.compile(r"([a-z0-9][a-z0-9._:/-]*?)(?::[\w.-]+)?@(sha(?:256|512):[0-9a-f]+)")
MANIFEST = "application/vnd.oci.image.manifest.v1+json"
SARIF = "application/sarif+json"
ATTESTATION = "application/vnd.in-toto+json"
STILL_SERVED = "is still served"
FOUND = 10  # Trivy's exit code for findings; it exits with 1 if it cannot scan
LONGEST_PAUSE = 3600  # seconds between two attempts
MOST_ATTEMPTS = 30  # after these, an image is only tried again while tidepool lists it as waiting
EVENT_TIMEOUT = 1200  # seconds after which an event counts as lost; tidepool retries one for 15 minutes

Json = Dict[str, Any]
Outcome = Literal["admitted", "rejected", "failed"]


class RequestError(RuntimeError):
    def __init__(self, what: str, status: int, message: str) -> None:
        super().__init__(f"{what}: {status} {message}")
        self.status = status
        self.message = message


class NotForScanner(RuntimeError):
    """The scanner may not pull an image: its rule has no exception for the scanner, so no developer waits for a scan."""


class NotAdmitted(RuntimeError):
    """An image has passed its scan, but tidepool has refused to admit it."""


@dataclasses.dataclass
class Verdict:
    """The result for one platform."""

    objection: str  # why it does not pass; empty if it does
    report: bytes = b""  # SARIF; empty if Trivy was not run


def secret(variable: str) -> str:
    text = pathlib.Path(os.environ[variable]).read_text().strip() if os.environ.get(variable) else ""
    return text or sys.exit(f"{variable} must name a file with a token")


def login() -> str:
    return base64.b64encode(f"scanner:{secret('TIDEPOOL_TOKEN_FILE')}".encode()).decode()


def request(method: str, url: str, body: bytes | None = None, media_type: str = "application/octet-stream") -> tuple[str, bytes]:
    """Returns the media type and the body of the response."""
    req = urllib.request.Request(url, body, {"Content-Type": media_type}, method=method)
    req.add_unredirected_header("Authorization", "Basic " + login())
    try:
        with urllib.request.urlopen(req, timeout=300) as answer:
            return answer.headers["Content-Type"], answer.read()
    except urllib.error.HTTPError as e:
        raise RequestError(f"{method} {url}", e.code, e.read().decode(errors="replace").strip()) from None


def get(url: str) -> Json:
    document: Json = json.loads(request("GET", url)[1])
    return document


def order(route: str, **fields: str) -> Json:
    document: Json = json.loads(request("POST", f"{SERVER}/api/v1/{route}", json.dumps(fields).encode(), "application/json")[1])
    return document


def describe(media_type: str, data: bytes) -> Json:
    return {"mediaType": media_type, "digest": "sha256:" + hashlib.sha256(data).hexdigest(), "size": len(data)}


def platforms(name: str, digest: str) -> dict[str, Json]:
    """Returns the manifests of an index by digest. Trivy would scan only one of them, and tidepool admits all."""
    manifest = get(f"{REGISTRY}/v2/{name}/manifests/{digest}")
    if "manifests" in manifest:
        return {d: m for entry in manifest["manifests"] for d, m in platforms(name, entry["digest"]).items()}
    # An attestation is known by its layers. The platform unknown/unknown proves nothing: any image can claim it.
    is_attestation = {layer.get("mediaType") for layer in manifest.get("layers") or []} == {ATTESTATION}
    return {} if is_attestation else {digest: manifest}


def not_covered(name: str, report: Json) -> str:
    """Returns why a report without findings proves nothing. Trivy exits with 0 in all these cases."""
    system = report.get("Metadata", {}).get("OS") or {}
    label = f"{system.get('Family', '')} {system.get('Name', '')}".strip()
    checked = {result.get("Class") for result in report.get("Results") or [] if result.get("Packages")}
    if system.get("EOSL"):
        return f"{label} is past its end of life, so new vulnerabilities are not reported"
    if "os-pkgs" in checked:
        return ""
    if system:
        return f"Trivy has not checked the packages of {label}: it does not support this OS, or found no package database"
    if not any(fnmatch.fnmatchcase(name, pattern) for pattern in WITHOUT_OS):
        return "Trivy recognizes no OS in it; if it is built from scratch, add its repository to SCAN_WITHOUT_OS"
    return "" if "lang-pkgs" in checked else "Trivy finds no packages in it"


def findings(report: Json) -> str:
    names = sorted({
        finding.get("VulnerabilityID") or finding.get("RuleID") or finding.get("ID") or finding.get("Name") or kind
        for result in report.get("Results") or []
        for kind in ("Vulnerabilities", "Secrets", "Misconfigurations", "Licenses")
        for finding in result.get(kind) or []
    })
    return "Trivy found " + (", ".join(names[:3]) or "a problem") + (f" and {len(names) - 3} more" if len(names) > 3 else "")


def trivy(work: str, *args: str) -> int:
    env = {"TRIVY_SEVERITY": "CRITICAL", **os.environ, "DOCKER_CONFIG": work}
    done = subprocess.run(["trivy", *args], env=env)
    if done.returncode not in (0, FOUND):
        raise RuntimeError(f"trivy exited with {done.returncode}; the scanner's log has its output")
    return done.returncode


def examine(name: str, digest: str, manifest: Json) -> Verdict:
    system = get(f"{REGISTRY}/v2/{name}/blobs/{manifest['config']['digest']}").get("os")
    if system != "linux":
        return Verdict(f"Trivy scans only Linux images, and this one is for {system or 'no OS'}")
    with tempfile.TemporaryDirectory() as work:
        # Not TRIVY_PASSWORD: that would also be sent to the registry of Trivy's database.
        pathlib.Path(work, "config.json").write_text(json.dumps({"auths": {HOST: {"auth": login()}}}))
        result, sarif = pathlib.Path(work, "report.json"), pathlib.Path(work, "report.sarif")
        code = trivy(work, "image", "--quiet", "--image-src", "remote", "--list-all-pkgs", "--format", "json", "--output", str(result),
                     "--exit-code", str(FOUND), f"{HOST}/{name}@{digest}")
        trivy(work, "convert", "--quiet", "--format", "sarif", "--output", str(sarif), "--exit-code", "0", str(result))
        report = json.loads(result.read_bytes())
        return Verdict(findings(report) if code == FOUND else not_covered(name, report), sarif.read_bytes())


def upload(name: str, media_type: str, data: bytes) -> Json:
    blob = describe(media_type, data)
    request("POST", f"{REGISTRY}/v2/{name}/blobs/uploads/?digest={blob['digest']}", data)
    return blob


def attach(name: str, digest: str, reports: dict[str, bytes]) -> str:
    """Pushes the reports as one referrer of the image, and returns its digest."""
    media_type, image = request("GET", f"{REGISTRY}/v2/{name}/manifests/{digest}")
    layers = [{**upload(name, SARIF, report), "annotations": {"org.opencontainers.image.title": d.replace(":", "-") + ".sarif"}}
              for d, report in reports.items()]
    manifest = json.dumps({
        "schemaVersion": 2, "mediaType": MANIFEST, "artifactType": SARIF, "layers": layers,
        "config": upload(name, "application/vnd.oci.empty.v1+json", b"{}"),
        "subject": {"mediaType": media_type, "digest": digest, "size": len(image)},
    }).encode()
    report: str = describe(MANIFEST, manifest)["digest"]
    request("PUT", f"{REGISTRY}/v2/{name}/manifests/{report}", manifest, MANIFEST)
    return report


def tell(image: str, state: str, because: str = "") -> str:
    """Lets tidepool show the state of a scan to those who pull the image. Returns in words whether they get it."""
    try:
        return STILL_SERVED if order("scan", image=image, state=state, because=because).get("served") else "stays held back"
    except (RequestError, OSError) as e:  # a scan counts without it
        print(image, f"is {state}, which tidepool was not told: {e}", file=sys.stderr, flush=True)
        return "is not admitted by this scan"


def scan(name: str, digest: str) -> tuple[Outcome, str]:
    """Returns what has become of an image. It is admitted by its digest, because its tag may have moved on."""
    try:
        image, manifests = f"{name}@{digest}", platforms(name, digest)
    except RequestError as e:
        raise NotForScanner(e) if e.status == 403 else e
    tell(image, "scanning")
    verdicts = {d: examine(name, d, manifest) for d, manifest in manifests.items()}
    objections = [v.objection for v in verdicts.values() if v.objection] if verdicts else ["it has no image to scan"]
    reports = {d: v.report for d, v in verdicts.items() if v.report}
    report = attach(name, digest, reports) if reports else ""
    if objections:
        because = "; ".join(dict.fromkeys(objections)) + (f"; see the report {name}@{report}" if report else "")
        state = tell(image, "rejected", because)
        if state == STILL_SERVED:
            return "rejected", f"is rejected but still served: {because}. To block it, run: tidepool recall {image} --because REASON"
        return "rejected", f"{state}: {because}"
    try:
        refused = order("admit", image=image, because=f"Trivy's report {report}").get("refused")
    except RequestError as e:  # for example, its signature has not arrived yet
        raise NotAdmitted(f"it has no findings, but was not admitted: {e.message}") from None
    return "admitted", "is admitted" + (f", but its pulls fail: {refused}" if refused else "")


def scan_and_tell(image: str) -> Outcome:
    outcome: Outcome
    try:
        match = IMAGE.fullmatch(image)
        if not match:
            raise ValueError("write it as docker.io/library/alpine@sha256:...")
        outcome, result = scan(match[1], match[2])
    except Exception as e:  # one image must not end the service
        state = "is skipped" if isinstance(e, NotForScanner) else tell(image, "failed", str(e))
        outcome, result = "failed", f"{state}: {e}" if isinstance(e, NotAdmitted) else f"{state}, and cannot be scanned: {e}"
    print(f"{image} {result}", flush=True)  # one write, which the log of the listener cannot split
    return outcome


def by_digest(subject: str, digest: str) -> str:
    """Returns one name for an image, whichever of its tags was pulled."""
    return re.sub(r":[\w.-]+$", "", subject.partition("@")[0]) + "@" + digest


def missed() -> list[str]:
    """Returns the waiting images without a final result: their event was lost, or an earlier run stopped before it was done."""
    try:
        waiting = get(SERVER + "/api/v1/status").get("waiting") or []
    except (RequestError, OSError, ValueError) as e:
        print(f"cannot ask tidepool which images wait: {e}", file=sys.stderr, flush=True)
        return []
    return [by_digest(x["image"], x["newest"]) for x in waiting if x.get("scan", {}).get("state") != "rejected"]


def work_through(events: queue.Queue[str]) -> None:
    """Scans the images of events and those that were missed, and retries failures with growing pauses."""
    due: dict[str, tuple[float, int]] = {}  # when to scan an image, and how often that has failed
    # Images that were found in the status, and until when their event may still arrive. It must not start a second scan.
    unannounced: dict[str, float] = {}
    next_look = 0.0
    while True:
        if time.monotonic() >= next_look:
            found = {image: (0.0, 0) for image in missed() if image not in due}
            unannounced = {image: until for image, until in unannounced.items() if until > time.monotonic()}
            unannounced.update(dict.fromkeys(found, time.monotonic() + EVENT_TIMEOUT))
            due = {**found, **due}
            next_look = time.monotonic() + RETRY
        try:
            pause = min([next_look, *(at for at, _ in due.values())]) - time.monotonic()
            image = events.get(timeout=max(0.0, pause))
            if unannounced.pop(image, 0.0) < time.monotonic():
                due.setdefault(image, (0.0, 0))
            continue
        except queue.Empty:
            pass
        image = min(due, key=due.__getitem__, default="")
        if image and due[image][0] <= time.monotonic():
            _, failures = due.pop(image)
            if scan_and_tell(image) == "failed" and failures < MOST_ATTEMPTS:
                due[image] = time.monotonic() + min(RETRY * 2**failures, LONGEST_PAUSE), failures + 1


def serve() -> None:
    expected = ("Bearer " + secret("SCAN_HOOK_TOKEN_FILE")).encode()
    events: queue.Queue[str] = queue.Queue()

    class Hook(http.server.BaseHTTPRequestHandler):
        timeout = 10

        def do_POST(self) -> None:
            if not hmac.compare_digest(self.headers.get("Authorization", "").encode(), expected):
                return self.send_error(401)
            event = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            if event["type"].endswith(".image.held"):
                events.put(by_digest(event["subject"], event["data"]["newest"]))
            self.send_response(202)  # at once: tidepool waits for ten seconds only
            self.end_headers()

    host, _, port = os.environ.get("SCAN_LISTEN", "127.0.0.1:5010").rpartition(":")
    server = http.server.ThreadingHTTPServer((host, int(port)), Hook)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    print(f"listening at {host}:{port}", flush=True)
    work_through(events)


if __name__ == "__main__":
    login()
    if len(sys.argv) == 1:
        serve()
    sys.exit(0 if all([scan_and_tell(image) == "admitted" for image in sys.argv[1:]]) else 1)
