# This part is added to proxy/admin/openapi.yaml.
paths:
  /api/v1/timings:
    get:
      operationId: timings
      summary: Show where the time of recent requests for a repository went
      description: Each server keeps its last 4,096 cache misses and slow cache hits (250 ms or more) in memory.
      parameters:
        - {name: image, in: query, required: true, schema: {type: string}, description: Any image of the repository.}
        - {$ref: "#/components/parameters/here"}
      responses:
        "200":
          description: The requests, newest first.
          content: {application/json: {schema: {$ref: "#/components/schemas/Timings"}}}
        "400": {$ref: "#/components/responses/error"}
components:
  schemas:
    Timings:
      type: object
      additionalProperties: false
      required: [schema, requests]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        requests:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [time, repository, kind, status, bytes, authentication_seconds, limit_seconds, first_byte_seconds, member_seconds,
              transfer_seconds, local_seconds]
            properties:
              time: {type: string, format: date-time}
              repository: {type: string}
              kind: {type: string, description: "What was requested, such as manifest or blob."}
              tag: {type: string}
              digest: {type: string}
              status: {type: integer}
              from: {type: string, enum: [memory, disk, flight, peer, upstream], description: Where the content came from.}
              bytes: {type: integer, format: int64, description: The size of the response body that was sent.}
              authentication_seconds: {type: number, description: "Authenticating to the upstream: credential helpers, challenges and tokens."}
              limit_seconds: {type: number, description: Waiting for a rate limit or for a free download slot.}
              first_byte_seconds: {type: number, description: "Waiting for the upstream's response, including connecting and redirects."}
              member_seconds: {type: number, description: "Waiting for another cluster member, including its own request to the upstream."}
              transfer_seconds: {type: number, description: Sending the body to the client while it arrives.}
              client_seconds: {type: number, description: The part of the transfer that waited for the client rather than for the download.}
              local_seconds: {type: number, description: "Everything else before the response, such as authenticating the client and disk access."}
