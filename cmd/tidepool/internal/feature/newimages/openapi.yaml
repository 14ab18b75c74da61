# This part is added to proxy/admin/openapi.yaml.
paths:
  /api/v1/admit:
    post:
      operationId: admit
      summary: Serve an image that a rule holds back, or explain what a pull gets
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
      summary: Report the state of a scan, which those who pull the quarantined image then see. It admits nothing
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
              image: {type: string, description: With its digest.}
              state: {type: string, enum: [scanning, failed, rejected]}
              because: {type: string, description: Cut to 500 bytes.}
    admit:
      required: true
      content:
        application/json:
          schema:
            type: object
            additionalProperties: false
            required: [image]
            properties:
              image: {type: string, description: "With a tag: the digest that its registry names now is admitted."}
              because: {type: string, description: "Why; not needed with dry_run."}
              dry_run: {type: boolean, default: false, description: Only say what clients get.}
              by: {type: string, description: "Who gave the order, if another member passes it on."}
              here: {type: boolean, default: false, description: "In a cluster: at this member, even if another one owns the tag."}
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
    Admitted:
      type: object
      additionalProperties: false
      required: [schema, image, admitted]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        image: {type: string}
        digest: {type: string, description: The digest that its registry names.}
        rule: {type: string, description: "The rule for its repository; none: all images are served."}
        admitted: {type: boolean, description: The digest was admitted by this order.}
        served: {type: string, description: "The digest that clients get; none: they are refused."}
        refused: {type: string, description: Why they are refused.}
        from: {type: string, format: date-time, description: When clients get the digest without an order.}
        silent: {type: array, items: {type: string}, description: Members that were not told yet.}
    Status:
      properties:
        waiting:
          type: array
          description: "Tags that do not give what their registries name, and digests that are refused, because of a rule (admit.rules). 100 at most."
          items:
            type: object
            additionalProperties: false
            required: [image, newest, rule]
            properties:
              image: {type: string}
              newest: {type: string, description: The digest that the registry names.}
              served: {type: string, description: "The digest that clients get; none: they are refused."}
              from: {type: string, format: date-time, description: "When clients get the newest one; none: after it was admitted."}
              rule: {type: string}
              dry_run: {type: boolean, description: Clients get the newest one in spite of the rule.}
              scan: {$ref: "#/components/schemas/Scan"}
