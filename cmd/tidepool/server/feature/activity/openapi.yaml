# This part is added to proxy/admin/openapi.yaml.
paths:
  /api/v1/traffic:
    get:
      operationId: traffic
      summary: Hits, bytes, errors and latency of pulls over time, at all members
      parameters:
        - name: period
          in: query
          description: 60 steps of a minute, 48 of half an hour, or 30 of a day (UTC).
          schema: {type: string, enum: [hour, day, month], default: day}
      responses:
        "200":
          description: The oldest step first. The last one is still being counted.
          content: {application/json: {schema: {$ref: "#/components/schemas/TrafficHistory"}}}
        "400": {$ref: "#/components/responses/error"}
  /api/v1/slow:
    get:
      operationId: slow
      summary: The last 200 successful requests that took 2 seconds to their first byte or 30 seconds in all, at all members
      responses:
        "200":
          description: The newest first. The list begins when a server starts.
          content: {application/json: {schema: {$ref: "#/components/schemas/SlowRequests"}}}
  /api/v1/recent:
    get:
      operationId: recent
      summary: The first manifest request of each of the last 200 successful pulls, at all members
      responses:
        "200":
          description: The newest first, in the same form as slow requests. The list begins when a server starts.
          content: {application/json: {schema: {$ref: "#/components/schemas/SlowRequests"}}}

components:
  schemas:
    TrafficHistory:
      x-type: activity.traffic
      x-fields:
        latency_bounds_s: The upper bound of each bucket. The last one also has all longer times.
        points[].hits: GET requests for an upstream's content that needed no new download.
        points[].errors: Responses with status 5xx or 429.
        points[].rejected: Responses with another 4xx status, except 401.
        points[].cached_bytes: The part of sent_bytes that hits account for.
        points[].pushed_bytes: The part of sent_bytes that is pushed or imported content.
        points[].latency: Histogram of the time to first byte of successful requests.
    SlowRequests:
      x-type: activity.slowList
      x-fields:
        requests[].kind: manifest, blob, tags or referrers.
        requests[].source: memory, disk, flight (a running download), peer or upstream.
        requests[].client_network_name: The network's name under networks in the configuration.
        requests[].member: The member that responded, if it is another one.
