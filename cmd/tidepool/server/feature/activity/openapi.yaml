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
      type: object
      additionalProperties: false
      required: [schema, step_s, latency_bounds_s, points]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        step_s: {type: integer}
        latency_bounds_s: {type: array, items: {type: number}, description: The upper bound of each bucket. The last one also has all longer times.}
        points:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [start, requests, hits, misses, errors, rejected, sent_bytes, cached_bytes, latency]
            properties:
              start: {type: string, format: date-time}
              requests: {$ref: "#/components/schemas/Count"}
              hits: {type: integer, format: int64, description: Served without an upstream request for the content.}
              misses: {type: integer, format: int64}
              errors: {type: integer, format: int64, description: Responses with status 5xx or 429.}
              rejected: {type: integer, format: int64, description: "Responses with another 4xx status, except 401."}
              sent_bytes: {$ref: "#/components/schemas/Count"}
              cached_bytes: {type: integer, format: int64, description: The part of sent_bytes that hits account for.}
              latency: {type: array, items: {type: integer, format: int64}, description: Histogram of the time to first byte of hits and misses.}
    SlowRequests:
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
            required: [time, request_id, image, kind, sent_bytes, duration_s, first_byte_s, rate_limit_wait_s, client_network]
            properties:
              time: {type: string, format: date-time}
              request_id: {type: string}
              image: {type: string}
              kind: {type: string, description: "manifest, blob, tags or referrers."}
              source: {type: string, description: "memory, disk, flight (a running download), peer or upstream."}
              sent_bytes: {$ref: "#/components/schemas/Count"}
              duration_s: {type: number}
              first_byte_s: {type: number}
              rate_limit_wait_s: {type: number}
              client_network: {type: string}
              client_network_name: {type: string, description: The network's name under networks in the configuration.}
              member: {type: string, description: "The member that responded, if it is another one."}
