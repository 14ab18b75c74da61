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
      x-type: activity.Timings
      x-fields:
        requests[].kind: What was requested, such as manifest or blob.
        requests[].from: {enum: [memory, disk, flight, peer, upstream], description: Where the content came from.}
        requests[].bytes: The size of the response body that was sent.
        requests[].authentication_seconds: "Authenticating to the upstream: credential helpers, challenges and tokens."
        requests[].limit_seconds: Waiting for a rate limit or for a free download slot.
        requests[].first_byte_seconds: Waiting for the upstream's response, including connecting and redirects.
        requests[].member_seconds: Waiting for another cluster member, including its own request to the upstream.
        requests[].transfer_seconds: Sending the body to the client while it arrives.
        requests[].client_seconds: The part of the transfer that waited for the client rather than for the download.
        requests[].local_seconds: Everything else before the response, such as authenticating the client and disk access.
