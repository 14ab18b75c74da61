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
      x-type: reloads.Reloaded
      x-fields:
        silent: Members that did not respond.
        members[].member: Absent without a cluster.
        members[].error: Why this member keeps its previous configuration.
        members[].needs_restart: Changed keys that take effect at the next start.
