# This part is added to proxy/admin/openapi.yaml.
paths:
  /api/v1/admit:
    post:
      operationId: admit
      summary: Release a quarantined image, or explain what a pull gets
      requestBody: {$ref: "#/components/requestBodies/admit"}
      responses:
        "200":
          description: What clients get.
          content: {application/json: {schema: {$ref: "#/components/schemas/Admitted"}}}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}
  /api/v1/scan:
    post:
      operationId: reportScan
      summary: Report the state of a vulnerability scan; a rejection keeps a quarantined image there until it is admitted
      requestBody: {$ref: "#/components/requestBodies/scan"}
      responses:
        "200":
          description: What was recorded.
          content: {application/json: {schema: {$ref: "#/components/schemas/Scanned"}}}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}

components:
  requestBodies:
    scan:
      required: true
      content:
        application/json:
          schema:
            x-type: newimages.ScanOrder
            x-fields:
              image: The image with its digest.
              state: {enum: [scanning, failed, rejected]}
              because: The reason, truncated to 500 bytes.
    admit:
      required: true
      content:
        application/json:
          schema:
            x-type: newimages.Order
            x-fields:
              image: The image. For a tag, the digest that its upstream currently reports is admitted.
              because: The reason. Not needed with dry_run.
              dry_run: {default: false, description: Only report what clients get.}
              by: Who made the request, if another member forwards it.
              here: {default: false, description: "Handle the request on this cluster member, even if another one owns the tag."}
  schemas:
    Scan:
      x-type: newimages.Scan
      description: A scanner's last report.
      x-fields:
        state: scanning, failed or rejected.
    Scanned:
      x-type: newimages.Scanned
      x-fields:
        served: Clients get the image despite the report.
    Admitted:
      x-type: newimages.Admitted
      x-fields:
        digest: The digest that the upstream reports.
        rule: The rule for the repository. If absent, all images are served.
        admitted: Whether this request admitted the digest.
        served: The digest that clients get. If absent, their pulls are denied.
        refused: Why pulls are denied.
        from: When the quarantine ends automatically.
        silent: Members that have not been notified yet.
        reasons: Explanations for people.
    Status:
      x-fields:
        waiting: Up to 100 tags that do not resolve to their upstream's digest, and digests that are denied, because of admit.rules.
        waiting[].newest: The digest that the upstream reports.
        waiting[].served: The digest that clients get. If absent, their pulls are denied.
        waiting[].from: When clients will get the newest digest. If absent, only after it is admitted.
        waiting[].dry_run: Clients get the newest digest despite the rule.
        rejected: Up to 100 images that a scanner has rejected but that are still served.
