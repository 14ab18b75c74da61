# This part is added to proxy/admin/openapi.yaml.
paths:
  /api/v1/reload:
    post:
      operationId: reload
      summary: Reload the configuration, as SIGHUP does
      description: >-
        Each member of a cluster reads its own file. If the member that receives the request rejects its new configuration, the response
        is 400 and no other member reloads.
      parameters: [{$ref: "#/components/parameters/here"}]
      requestBody:
        required: true
        content: {application/json: {schema: {type: object, additionalProperties: false}}}
      responses:
        "200":
          description: This server has reloaded. The response has the outcome on each member.
          content: {application/json: {schema: {$ref: "#/components/schemas/Reloaded"}}}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}
components:
  schemas:
    Reloaded:
      type: object
      additionalProperties: false
      required: [schema, members]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {type: array, items: {type: string}, description: Members that did not respond.}
        members:
          type: array
          items:
            type: object
            additionalProperties: false
            properties:
              member: {type: string, description: Absent without a cluster.}
              error: {type: string, description: Why this member keeps its previous configuration.}
              needs_restart: {type: array, items: {type: string}, description: Changed keys that take effect at the next start.}
              warnings: {type: array, items: {type: string}}
