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
            type: object
            additionalProperties: false
            required: [image, state]
            properties:
              image: {type: string, description: The image with its digest.}
              state: {type: string, enum: [scanning, failed, rejected]}
              because: {type: string, description: "The reason, truncated to 500 bytes."}
    admit:
      required: true
      content:
        application/json:
          schema:
            type: object
            additionalProperties: false
            required: [image]
            properties:
              image: {type: string, description: "The image. For a tag, the digest that its upstream currently reports is admitted."}
              because: {type: string, description: The reason. Not needed with dry_run.}
              dry_run: {type: boolean, default: false, description: Only report what clients get.}
              by: {type: string, description: "Who made the request, if another member forwards it."}
              here: {type: boolean, default: false, description: "Handle the request on this cluster member, even if another one owns the tag."}
  schemas:
    Scan:
      type: object
      description: A scanner's last report.
      additionalProperties: false
      required: [state]
      properties:
        state: {type: string, description: "scanning, failed or rejected."}
        because: {type: string}
        at: {type: string, format: date-time}
    Scanned:
      type: object
      additionalProperties: false
      required: [schema, image, scan]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        image: {type: string}
        scan: {$ref: "#/components/schemas/Scan"}
        served: {type: boolean, description: Clients get the image despite the report.}
    Admitted:
      type: object
      additionalProperties: false
      required: [schema, image, admitted]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        image: {type: string}
        digest: {type: string, description: The digest that the upstream reports.}
        rule: {type: string, description: "The rule for the repository. If absent, all images are served."}
        admitted: {type: boolean, description: Whether this request admitted the digest.}
        served: {type: string, description: "The digest that clients get. If absent, their pulls are denied."}
        refused: {type: string, description: Why pulls are denied.}
        from: {type: string, format: date-time, description: When the quarantine ends automatically.}
        silent: {type: array, items: {type: string}, description: Members that have not been notified yet.}
        reasons: {type: array, items: {type: string}, description: Explanations for people.}
    Status:
      properties:
        waiting:
          type: array
          description: Up to 100 tags that do not resolve to their upstream's digest, and digests that are denied, because of admit.rules.
          items:
            type: object
            additionalProperties: false
            required: [image, newest, rule]
            properties:
              image: {type: string}
              newest: {type: string, description: The digest that the upstream reports.}
              served: {type: string, description: "The digest that clients get. If absent, their pulls are denied."}
              from: {type: string, format: date-time, description: "When clients will get the newest digest. If absent, only after it is admitted."}
              rule: {type: string}
              dry_run: {type: boolean, description: Clients get the newest digest despite the rule.}
              scan: {$ref: "#/components/schemas/Scan"}
        rejected:
          type: array
          description: Up to 100 images that a scanner has rejected but that are still served.
          items:
            type: object
            additionalProperties: false
            required: [image, scan]
            properties:
              image: {type: string}
              scan: {$ref: "#/components/schemas/Scan"}
