# This part is added to proxy/admin/openapi.yaml.
paths:
  /api/v1/refresh:
    post:
      operationId: refresh
      summary: Revalidate a tag with its upstream now, regardless of its TTL
      description: All members of a cluster serve the result. If the tag has moved, fetching the new manifest costs one upstream pull.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              x-type: tags.RefreshRequest
              x-fields:
                image: An image with a tag, such as alpine:3.
      responses:
        "200":
          description: The upstream has confirmed or changed the tag.
          content: {application/json: {schema: {$ref: "#/components/schemas/Refreshed"}}}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}
  /api/v1/why:
    get:
      operationId: why
      summary: Explain which digest a pull of an image gets, and why
      description: A dry run of a new node's pull. It spends no upstream pull, moves no tag and starts no quarantine.
      parameters:
        - {name: image, in: query, required: true, schema: {type: string}, description: An image with a tag or a digest.}
        - {name: outage, in: query, schema: {type: boolean}, description: "Assume that all upstreams are down, and send them no request."}
        - {name: platform, in: query, schema: {type: string}, description: "The node's platform, such as linux/arm64. By default, all that are in use."}
      responses:
        "200":
          description: The explanation, also if a pull would fail.
          content: {application/json: {schema: {$ref: "#/components/schemas/Explanation"}}}
        "400": {$ref: "#/components/responses/error"}
components:
  schemas:
    Refreshed:
      x-type: tags.Refreshed
      x-fields:
        digest: The digest at the upstream.
        previous: The digest before the refresh. Absent if the tag was not cached.
        endpoint: The endpoint that responded. Absent if the upstream has only one.
        served: The digest that clients get. Absent if their pulls are denied.
        reason: Why clients do not get the upstream's digest.
        silent: Members that did not respond. They may serve the previous digest until its TTL expires.
    Explanation:
      x-type: tags.Explanation
      x-fields:
        image: The image's name after aliases and virtual upstreams are applied.
        digest: The digest that a pull gets. Absent if the pull fails, or if the image has to be fetched first.
        newest: The digest at the upstream, if clients get a different one or the tag has just moved.
        cause: {description: "The main reason, for scripts. Later versions may add values.", enum: [current, digest, hosted, immutable, moved, stale,
          uncached, missing, withheld, failed, waits, recalled, unsigned, unavailable, deleted, refused, set]}
        checked: When the upstream last confirmed the tag.
        next_check: When the tag's TTL expires.
        reasons: The explanation, as sentences.
