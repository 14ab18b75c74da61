openapi: 3.0.3
info:
  title: tidepool, the admin listener
  version: "1"
  description: |
    What operators and their programs ask about a running tidepool, on 127.0.0.1:5001 unless `admin` says otherwise.
    There is no login: keep it on loopback, or behind something that has one. The listener for monitoring (`metrics`) serves
    only /livez, /readyz, /healthz and /metrics.

    Every document has `schema: 1`. New fields may be added to an answer; one that is there keeps its name and meaning
    until `schema` is raised. Times are in UTC.
  license: {name: Apache 2.0, url: "https://www.apache.org/licenses/LICENSE-2.0"}

paths:
  /livez:
    get:
      operationId: livez
      summary: Whether the process answers
      responses:
        "200": {$ref: "#/components/responses/ok"}
  /readyz:
    get:
      operationId: readyz
      summary: Whether clients should be sent here
      responses:
        "200": {$ref: "#/components/responses/ok"}
        "503": {description: "No: it is shutting down.", content: {text/plain: {schema: {type: string}}}}
  /healthz:
    get:
      operationId: healthz
      summary: What is wrong, while clients may still be served
      parameters:
        - name: verbose
          in: query
          description: Whatever its value, what is right is told as well, and what is left of upstreams' limits.
          allowEmptyValue: true
          schema: {type: string}
      responses:
        "200":
          description: "Clients are served as ever: a line for each thing, `[+]` well, `[~]` not well; `ok` where there is none."
          content: {text/plain: {schema: {type: string}}}
        "503":
          description: "Something is wrong, in the lines that begin with `[-]`."
          content: {text/plain: {schema: {type: string}}}
  /metrics:
    get:
      operationId: metrics
      summary: Counters and gauges for Prometheus
      responses:
        "200": {description: Samples in Prometheus's text format., content: {text/plain: {schema: {type: string}}}}
  /api/openapi.yaml:
    get:
      operationId: openapi
      summary: This document
      responses:
        "200": {description: This document., content: {application/yaml: {schema: {type: object}}}}
  /api/v1/status/buildinfo:
    get:
      operationId: buildinfo
      summary: What is running
      responses:
        "200":
          description: The version, as far as it was told when it was built.
          content: {application/json: {schema: {$ref: "#/components/schemas/Build"}}}
  /api/v1/status:
    get:
      operationId: status
      summary: How everything stands, as `tidepool status` shows it
      responses:
        "200":
          description: What is so at the moment, and what was counted since the start.
          content: {application/json: {schema: {$ref: "#/components/schemas/Status"}}}
  /api/v1/saved:
    get:
      operationId: saved
      summary: What was saved at upstreams
      parameters:
        - {$ref: "#/components/parameters/hereOnly"}
      responses:
        "200":
          description: By upstream, by repository and by the network that clients are in, the largest sums first.
          content: {application/json: {schema: {$ref: "#/components/schemas/Saved"}}}
  /api/v1/offline:
    get:
      operationId: showOffline
      summary: Which upstreams are offline
      parameters:
        - {$ref: "#/components/parameters/here"}
      responses:
        "200": {$ref: "#/components/responses/offline"}
    put:
      operationId: setOffline
      summary: Switch offline mode for all upstreams, until it is switched again or the process ends
      parameters:
        - {$ref: "#/components/parameters/here"}
      requestBody: {$ref: "#/components/requestBodies/offline"}
      responses:
        "200": {$ref: "#/components/responses/offline"}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}
  /api/v1/offline/{upstream}:
    put:
      operationId: setOfflineUpstream
      summary: Switch offline mode for one upstream, until it is switched again or the process ends
      parameters:
        - {$ref: "#/components/parameters/here"}
        - {name: upstream, in: path, required: true, description: "Its name in the configuration, as docker.io.", schema: {type: string}}
      requestBody: {$ref: "#/components/requestBodies/offline"}
      responses:
        "200": {$ref: "#/components/responses/offline"}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "404": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}

  /api/v1/warm:
    post:
      operationId: warm
      summary: Fetch images ahead, and pin them where that is wanted
      description: |
        The answer comes as the images do, and ends with the last of them; who closes the connection stops it. What has
        come by then is kept, and the same order goes on from there.
      parameters:
        - name: cost
          in: query
          schema: {type: boolean}
          description: |
            Begin with a line for each registry with a pull rate limit. Its `state` is `cost`, and it has the `registry`, the `pulls` that the
            images will cost without their signatures, and the `limit`, `remaining` and `reserve` pulls.
      requestBody: {$ref: "#/components/requestBodies/warm"}
      responses:
        "200":
          description: "A document a line: events of images, and at last a summary, whose state is `over`."
          content: {application/x-ndjson: {schema: {type: string, description: "Each line is a WarmEvent or, the last, a WarmSummary."}}}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}
  /api/v1/pins:
    get:
      operationId: pins
      summary: What is pinned, by hand and by rules
      parameters:
        - {$ref: "#/components/parameters/hereOnly"}
      responses:
        "200":
          description: By name.
          content: {application/json: {schema: {$ref: "#/components/schemas/Pins"}}}
  /api/v1/history:
    get:
      operationId: history
      summary: What a tag stood for, under each name that it is looked for by
      parameters:
        - {$ref: "#/components/parameters/here"}
        - {name: image, in: query, required: true, description: "As docker writes it, with a tag.", schema: {type: string}}
      responses:
        "200":
          description: In the order in which it is looked for; the first that answers wins.
          content: {application/json: {schema: {$ref: "#/components/schemas/History"}}}
        "400": {$ref: "#/components/responses/error"}
  /api/v1/failures:
    get:
      operationId: failures
      summary: The last requests of clients that were refused or failed
      parameters:
        - {$ref: "#/components/parameters/hereOnly"}
        - {name: request, in: query, description: "The X-Request-Id of an answer: only that request.", schema: {type: string}}
      responses:
        "200":
          description: The newest first, up to a thousand since the start.
          content: {application/json: {schema: {$ref: "#/components/schemas/Failures"}}}
  /api/v1/report:
    get:
      operationId: report
      summary: What was saved and spent at upstreams, and by whom
      parameters:
        - {$ref: "#/components/parameters/here"}
        - {name: days, in: query, description: "The last days, including today.", schema: {type: integer, minimum: 1, maximum: 30, default: 30}}
      responses:
        "200":
          description: The largest sums first. Users are named if there are rules, or to clients on the same machine.
          content: {application/json: {schema: {$ref: "#/components/schemas/Report"}}}
        "400": {$ref: "#/components/responses/error"}
  /api/v1/clients:
    get:
      operationId: clients
      summary: The clients that do not use the cache any more, of all members
      responses:
        "200":
          description: Those that pulled on three days and then not for a week, and those that were refused and did not try again.
          content: {application/json: {schema: {$ref: "#/components/schemas/MissingClients"}}}
        "403": {$ref: "#/components/responses/error"}
  /api/v1/setup:
    get:
      operationId: setup
      summary: The commands that configure clients on other machines
      responses:
        "200":
          description: One for each kind of client, or the reason why there is none.
          content: {application/json: {schema: {$ref: "#/components/schemas/SetupLines"}}}
  /api/v1/about:
    get:
      operationId: about
      summary: What commands have to know about this server
      parameters:
        - {$ref: "#/components/parameters/here"}
      responses:
        "200":
          description: Its IDs, where clients reach it, and the registries that it has only by imports.
          content: {application/json: {schema: {$ref: "#/components/schemas/About"}}}
  /api/v1/days:
    get:
      operationId: days
      summary: What was sent to clients on each of the last 30 days, and what was saved at upstreams
      parameters:
        - {$ref: "#/components/parameters/hereOnly"}
      responses:
        "200":
          description: The oldest day first.
          content: {application/json: {schema: {$ref: "#/components/schemas/Days"}}}
  /api/v1/downloads:
    get:
      operationId: downloads
      summary: The blobs that are being fetched
      parameters:
        - {$ref: "#/components/parameters/hereOnly"}
      responses:
        "200":
          description: Those whose size is known, sorted by name.
          content: {application/json: {schema: {$ref: "#/components/schemas/Downloads"}}}
  /api/v1/images:
    get:
      operationId: images
      summary: The images that are stored, by their tags
      parameters:
        - {$ref: "#/components/parameters/hereOnly"}
        - {name: search, in: query, description: "A part of their names; none: all.", schema: {type: string}}
        - {name: limit, in: query, description: How many at most., schema: {type: integer, minimum: 1, maximum: 10000, default: 10000}}
      responses:
        "200":
          description: The first ones, sorted by name.
          content: {application/json: {schema: {$ref: "#/components/schemas/Images"}}}
        "400": {$ref: "#/components/responses/error"}
  /api/v1/log:
    get:
      operationId: logLevel
      summary: The lowest level that is logged
      responses:
        "200":
          description: The level in force.
          content: {application/json: {schema: {$ref: "#/components/schemas/LogLevel"}}}
    put:
      operationId: setLogLevel
      summary: Change the level until the next change or start
      requestBody:
        required: true
        content: {application/json: {schema: {type: object, additionalProperties: false, required: [level], properties: {level: {$ref: "#/components/schemas/Level"}}}}}
      responses:
        "200":
          description: The level in force.
          content: {application/json: {schema: {$ref: "#/components/schemas/LogLevel"}}}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}
  /api/v1/profiles/{name}:
    get:
      operationId: profile
      summary: What the process does, for a bug report
      parameters:
        - {name: name, in: path, required: true, description: "goroutines is text; the others are for go tool pprof.", schema: {type: string, enum: [goroutines, heap, allocs, mutex, block, cpu]}}
        - {name: seconds, in: query, description: "With cpu: for how long it is recorded, 60 at most.", schema: {type: integer}}
      responses:
        "200":
          description: The profile.
          content:
            text/plain: {schema: {type: string}}
            application/octet-stream: {schema: {type: string, format: binary}}
        "400": {$ref: "#/components/responses/error"}
        "404": {$ref: "#/components/responses/error"}
        "409": {$ref: "#/components/responses/error"}
  /api/v1/inventory:
    get:
      operationId: inventory
      summary: The blobs that are pinned or were pushed, for `tidepool export --have`
      parameters:
        - {$ref: "#/components/parameters/hereOnly"}
      responses:
        "200":
          description: "A line for each repository, and one for each digest after it; `#` begins a comment."
          content: {text/plain: {schema: {type: string}}}
  /api/v1/ring:
    get:
      operationId: ring
      summary: Who the members of the cluster are, and who owns what
      parameters:
        - {name: digest, in: query, description: "Of a blob: its owners are told too.", schema: {type: string}}
        - {name: image, in: query, description: "Whose tags, manifests and lists: their owners are told too.", schema: {type: string}}
      responses:
        "200":
          description: As this member sees it.
          content: {application/json: {schema: {$ref: "#/components/schemas/Ring"}}}
        "404": {$ref: "#/components/responses/error"}
  /api/v1/unpin:
    post:
      operationId: unpin
      summary: Take pins back, at all members, that were set by hand or are left of rules of members that are gone
      requestBody: {$ref: "#/components/requestBodies/images"}
      responses:
        "200":
          description: What became of each.
          content: {application/json: {schema: {$ref: "#/components/schemas/Unpinned"}}}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}
  /api/v1/purge:
    post:
      operationId: purge
      summary: Have images forgotten, here and by all other members of the cluster
      requestBody: {$ref: "#/components/requestBodies/purge"}
      responses:
        "200":
          description: What went, or with `dry_run` would go, here.
          content: {application/json: {schema: {$ref: "#/components/schemas/Purged"}}}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}

  /api/v1/tag:
    post:
      operationId: tag
      summary: Make a tag stand for another stored digest, or release such a tag
      requestBody: {$ref: "#/components/requestBodies/tag"}
      responses:
        "200":
          description: What the tag stands for now.
          content: {application/json: {schema: {$ref: "#/components/schemas/Tagged"}}}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}

  /api/v1/lost:
    post:
      operationId: lost
      summary: Go on without a missing member of the cluster, at all members
      requestBody: {$ref: "#/components/requestBodies/lost"}
      responses:
        "200":
          description: The members now.
          content: {application/json: {schema: {$ref: "#/components/schemas/Ring"}}}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}

components:
  parameters:
    here:
      name: here
      in: query
      description: "In a cluster: only what this member has, and not all of them."
      schema: {type: boolean, default: false}
    hereOnly:
      name: here
      in: query
      description: "In a cluster: false for what all members have, and not this one only."
      schema: {type: boolean, default: true}
  requestBodies:
    tag:
      required: true
      content:
        application/json:
          schema:
            type: object
            additionalProperties: false
            required: [image]
            properties:
              image: {type: string, description: "With its digest; to release a tag, with the tag."}
              tag: {type: string, description: "None: the tag in image is released, and follows its registry again."}
              here: {type: boolean, description: "At this member of the cluster, even if another one owns the tag."}
    lost:
      required: true
      content:
        application/json:
          schema:
            type: object
            additionalProperties: false
            required: [member]
            properties:
              member: {type: string, description: Its name.}
    purge:
      required: true
      content:
        application/json:
          schema:
            type: object
            additionalProperties: false
            properties:
              images: {type: array, nullable: true, items: {type: string}, description: "As docker writes them; app:* is all of a repository."}
              deleted: {type: boolean, description: "Only pushed images that were deleted: of the repositories in images, or without these of all."}
              dry_run: {type: boolean, description: "Forget nothing, and say what would go."}
              here: {type: boolean, description: "Tell no other member."}
    warm:
      required: true
      content:
        application/json:
          schema:
            type: object
            additionalProperties: false
            required: [images]
            properties:
              images: {type: array, items: {type: string}, description: "As docker writes them; in the place of a tag, a range (app:~1.4) or a pattern (app:v1.*) too."}
              platforms: {type: array, items: {type: string}, description: "linux/amd64, linux/arm/v7; none: all."}
              referrers: {type: string, enum: [once, always, never], description: "When what refers to an image is asked for: its signatures and bills of materials."}
              newest: {type: integer, minimum: 0, description: "How many of the tags that a range or a pattern matches; 0: all."}
              pin: {type: boolean}
              here: {type: boolean, description: "Pin them at this member of a cluster, even if others own their tags."}
              dry_run: {type: boolean, description: "Send only the lines about the cost, and an empty summary."}
    images:
      required: true
      content:
        application/json:
          schema: {type: object, additionalProperties: false, required: [images], properties: {images: {type: array, items: {type: string}}}}
    offline:
      required: true
      content:
        application/json:
          schema: {type: object, additionalProperties: false, required: [offline], properties: {offline: {type: boolean}}}
  responses:
    ok: {description: "Yes.", content: {text/plain: {schema: {type: string, enum: ["ok\n"]}}}}
    offline:
      description: What is so now. An upstream is offline where it says so or where all are.
      content: {application/json: {schema: {$ref: "#/components/schemas/Offline"}}}
    error:
      description: "It was refused: why, and what to do next. 403 is for web pages of other origins."
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}

  schemas:
    Schema: {type: integer, enum: [1]}
    Count: {type: integer, format: int64, minimum: 0}
    Silent: {type: array, items: {type: string}, description: "Members of the cluster that did not answer: what only they have is missing here."}
    Error:
      type: object
      additionalProperties: false
      required: [schema, error]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        error: {type: string}
    Build:
      type: object
      additionalProperties: false
      required: [schema, version, go]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        version: {type: string}
        revision: {type: string, description: Of the source.}
        go: {type: string}
        sigstore: {type: boolean, description: It checks signatures by issuer and subject.}
    Offline:
      type: object
      additionalProperties: false
      required: [schema, offline, upstreams]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        offline: {type: boolean, description: All upstreams.}
        upstreams: {type: object, additionalProperties: {type: boolean}, description: What was said of each one.}
        differ: {type: array, items: {type: string}, description: Members of the cluster with other settings.}
    WarmEvent:
      type: object
      additionalProperties: false
      required: [schema, image, state, have_bytes, total_bytes, fetched_bytes, pinned]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        image: {type: string}
        state: {type: string, enum: [started, moving, fetched, unchanged, failed], description: Nothing comes after the last three.}
        digest: {type: string}
        have_bytes: {$ref: "#/components/schemas/Count"}
        total_bytes: {$ref: "#/components/schemas/Count"}
        fetched_bytes: {$ref: "#/components/schemas/Count"}
        pinned: {type: boolean}
        error: {type: string}
        missing: {type: array, items: {type: string}, description: What the registry lacks of an image that is here otherwise.}
    WarmSummary:
      type: object
      additionalProperties: false
      required: [schema, state, images, fetched, unchanged, failed, partly, fetched_bytes]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        state: {type: string, enum: [over]}
        images: {$ref: "#/components/schemas/Count"}
        fetched: {$ref: "#/components/schemas/Count"}
        unchanged: {$ref: "#/components/schemas/Count"}
        failed: {$ref: "#/components/schemas/Count"}
        partly: {type: integer, minimum: 0, description: "Of those fetched and unchanged, the images of which the registry lacks a part."}
        fetched_bytes: {$ref: "#/components/schemas/Count"}
    Cluster:
      type: object
      description: What this member knows of the cluster, where there is one.
      additionalProperties: false
      required: [self, ring_version, asked, silent, held, spilt, hub, copies, members]
      properties:
        self: {type: string}
        ring_version: {type: integer, minimum: 0, description: Counts the views that this member had.}
        asked: {type: integer, minimum: 0, description: Questions to other members.}
        silent: {type: integer, minimum: 0, description: "Of these, not answered."}
        held: {type: integer, minimum: 0, description: "Things that a member had which does not own them, or not yet."}
        spilt: {type: integer, minimum: 0, description: "Always 0: members that receive the same blob get it from each other."}
        hub: {type: integer, minimum: 0, description: Questions that went to registries.}
        copies:
          type: object
          description: What other members were given to keep, and what is kept here of theirs.
          additionalProperties: false
          required: [replicas, given, bytes, failed, hot_bytes]
          properties:
            replicas: {type: integer, minimum: 1, description: How many members keep a thing.}
            given: {type: integer, minimum: 0}
            bytes: {type: integer, format: int64, minimum: 0, description: Of what was given.}
            failed: {type: integer, minimum: 0, description: "Not taken, for now."}
            hot_bytes: {type: integer, format: int64, minimum: 0, description: "Held here, though others own it, because their owners have more to do than others."}
        trouble: {type: string, description: "What keeps it from finding the others or hearing of them in time, such as UDP that does not get through, another secret than theirs, or a name to join that does not resolve."}
        members: {type: array, items: {$ref: "#/components/schemas/Member"}}
        pushes: {$ref: "#/components/schemas/Pushes"}
        rollouts:
          type: array
          description: Blobs that members receive from each other at the moment, the largest first.
          items:
            type: object
            additionalProperties: false
            required: [repository, digest, size_bytes, complete, receiving]
            properties:
              repository: {type: string}
              digest: {type: string}
              size_bytes: {$ref: "#/components/schemas/Count"}
              complete: {type: integer, minimum: 0, description: Members that have received all of it.}
              receiving: {type: integer, minimum: 0, description: Members that do not have all of it yet.}
        lost:
          type: array
          description: Members that went without a word within a day, and are looked for.
          items:
            type: object
            additionalProperties: false
            required: [name, since]
            properties:
              name: {type: string}
              since: {type: string, format: date-time}
    Report:
      type: object
      additionalProperties: false
      required: [schema, days, since, sum, saved_seconds, upstreams, repositories, clients, users, groups]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        days: {type: integer}
        since: {type: string, format: date-time, description: When counting began.}
        price: {type: number, description: "What a gigabyte from a registry costs, by uplink.price of the configuration."}
        sum: {$ref: "#/components/schemas/TrafficRow"}
        saved_seconds: {type: number, description: "How much longer clients would have waited for the saved bytes, by the speed of upstreams; 0: not known."}
        upstreams: {type: array, items: {$ref: "#/components/schemas/TrafficRow"}}
        repositories: {type: array, items: {$ref: "#/components/schemas/TrafficRow"}}
        clients: {type: array, description: By their networks., items: {$ref: "#/components/schemas/TrafficRow"}}
        networks: {type: array, description: By the names under networks in the configuration., items: {$ref: "#/components/schemas/TrafficRow"}}
        users: {type: array, nullable: true, description: "By logins; null: not shown to this client.", items: {$ref: "#/components/schemas/TrafficRow"}}
        groups: {type: array, nullable: true, description: A user counts in each group., items: {$ref: "#/components/schemas/TrafficRow"}}
    TrafficRow:
      type: object
      additionalProperties: false
      required: [saved, spent_pulls]
      properties:
        name: {type: string}
        saved: {$ref: "#/components/schemas/Sum"}
        spent_pulls: {type: integer, description: Manifests that were requested from the upstream.}
    MissingClients:
      type: object
      additionalProperties: false
      required: [schema, known, hidden, missing]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        known: {type: integer, description: How many clients have pulled.}
        hidden: {type: integer, description: Requests by way of proxies that do not say whose they are.}
        missing:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [client, days, last_pull, why]
            properties:
              client: {type: string, description: Its address.}
              days: {type: integer, description: On which it has pulled.}
              last_pull: {type: string, format: date-time}
              why: {type: string}
    SetupLines:
      type: object
      additionalProperties: false
      required: [schema, lines]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        why: {type: string, description: Why there are no lines.}
        lines:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [client, line]
            properties:
              client: {type: string}
              line: {type: string, description: "A shell command, for root on the client's machine."}
    About:
      type: object
      additionalProperties: false
      required: [schema, ids]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        ids: {type: array, items: {type: string}, description: "One for each member, as receipts and inventories name them."}
        url: {type: string, description: "Of the clients' listener. It has no host if that is the one of the admin listener."}
        imported: {type: array, items: {type: string}, description: Registries that are not configured and have imported images.}
    Days:
      type: object
      additionalProperties: false
      required: [schema, days]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        days:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [day, sent_bytes, saved]
            properties:
              day: {type: string, format: date, description: UTC.}
              sent_bytes: {$ref: "#/components/schemas/Count"}
              saved: {$ref: "#/components/schemas/Sum"}
    Downloads:
      type: object
      additionalProperties: false
      required: [schema, downloads]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        downloads:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [image, size_bytes, received_bytes]
            properties:
              image: {type: string}
              size_bytes: {$ref: "#/components/schemas/Count"}
              received_bytes: {$ref: "#/components/schemas/Count"}
    Images:
      type: object
      additionalProperties: false
      required: [schema, images, more]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        more: {type: boolean, description: "There are more: search for a part of the name."}
        images:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [image, digest, whole, size_bytes, pinned, pushed]
            properties:
              image: {type: string}
              digest: {type: string}
              whole: {type: boolean, description: All of it is stored.}
              platforms: {type: array, items: {type: string}, description: "Of an image for several: those that are stored whole."}
              size_bytes: {type: integer, description: What is stored.}
              pinned: {type: boolean}
              pushed: {type: boolean}
              last_pull: {type: string, format: date-time, description: To the minute.}
    Level: {type: string, enum: [debug, info, warn, error]}
    LogLevel:
      type: object
      additionalProperties: false
      required: [schema, level]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        level: {$ref: "#/components/schemas/Level"}
    Failures:
      type: object
      additionalProperties: false
      required: [schema, failures]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        failures:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [time, request_id, method, status, reason, client_network, user_agent, duration_s]
            properties:
              time: {type: string, format: date-time}
              request_id: {type: string}
              method: {type: string}
              image: {type: string, description: "Or the path, if it names none."}
              kind: {type: string, enum: [manifest, blob, tags, referrers]}
              status: {type: integer}
              reason: {type: string, description: "What was asked of whom, and what came back."}
              client_network: {type: string}
              client_network_name: {type: string, description: Its name under networks in the configuration.}
              user_agent: {type: string}
              duration_s: {type: number}
              member: {type: string, description: "Of the cluster, if another one has answered."}
    History:
      type: object
      additionalProperties: false
      required: [schema, asked, places]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        asked: {type: string, description: The name in full.}
        places:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [image, answered, was]
            properties:
              image: {type: string}
              seen: {type: string, format: date-time, description: When its registry last said what the tag stands for.}
              answered: {type: boolean, description: "This is the name under which it was found when it was last looked for."}
              was:
                type: array
                description: The newest first.
                items:
                  type: object
                  additionalProperties: false
                  required: [digest, since, held]
                  properties:
                    digest: {type: string}
                    since: {type: string, format: date-time, description: When the upstream first said so here.}
                    held: {type: boolean, description: Its manifest is here.}
                    served: {type: boolean, description: "Clients get it, although the registry names another digest."}
                    from: {type: string, format: date-time, description: "Clients get it from then on, because it is new."}
                    admitted: {type: string, description: Why an operator has admitted it.}
    Ring:
      type: object
      additionalProperties: false
      required: [schema, self, ring_version, members]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        self: {type: string}
        ring_version: {type: integer, minimum: 0}
        members: {type: array, items: {$ref: "#/components/schemas/Member"}}
        digest: {type: string}
        repository: {type: string}
        owners: {type: array, items: {type: string}, description: "Of the digest, or of the repository's tags, manifests and lists: the first has it fetched and keeps it, the next stands in."}
        pushes: {$ref: "#/components/schemas/Pushes"}
        silent: {$ref: "#/components/schemas/Silent"}
    Pushes:
      type: object
      description: Whether pushed images have their copies, and what waits for missing members. Not there if nothing can have been pushed.
      additionalProperties: false
      required: [replicas, least_copies, upgrading]
      properties:
        replicas: {type: integer, minimum: 1, description: How many members keep a pushed image.}
        least_copies: {type: integer, minimum: 1, description: The fewest replicas that an image of this member is known to have.}
        degraded: {type: integer, minimum: 1, description: Repositories of this member with fewer replicas than they could have.}
        upgrading: {type: boolean, description: "Members of an earlier version run, so repositories are not claimed."}
        refused: {type: string, description: "Why pushes, deletions and pulls by a tag that may have moved are refused."}
        missing:
          type: array
          description: Members that do not answer and have not left in good order.
          items:
            type: object
            additionalProperties: false
            required: [name, since, until]
            properties:
              name: {type: string}
              since: {type: string, format: date-time}
              until: {type: string, format: date-time, description: When it counts as lost.}
              replaced: {type: boolean, description: "A member of its name runs, with another data directory."}
        conflicts:
          type: array
          description: Tags to which members pushed different images while they were lost to each other, within a week, the latest first.
          items:
            type: object
            additionalProperties: false
            required: [tag, kept, other, at]
            properties:
              tag: {type: string}
              kept: {type: string, description: The digest that the tag got.}
              other: {type: string, description: Can be pulled by this digest.}
              at: {type: string, format: date-time}
    Member:
      type: object
      additionalProperties: false
      required: [name, address, state, weight, share]
      properties:
        name: {type: string}
        address: {type: string}
        state: {type: string, enum: [joining, ready, draining]}
        zone: {type: string}
        weight: {type: integer, minimum: 1}
        share: {type: number, minimum: 0, maximum: 1}
        version: {type: string}
        busy: {type: integer, minimum: 0, description: "Answers to other members under way. It is missing where the member has not said how it does."}
        disk_bytes: {type: integer, format: int64, minimum: 0, description: Held on its disk.}
        budget_bytes: {type: integer, format: int64, minimum: 0, description: Of its disk.}
        offline: {type: string, description: "Which upstreams are offline there: all, or their names. It is missing where none is."}
        silent: {type: integer, minimum: 1, description: "How often this member has left it alone for a while, because it did not answer, since it came. It is missing where it never did."}
    Pins:
      type: object
      additionalProperties: false
      required: [schema, bytes, pins]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        bytes: {type: integer, format: int64, minimum: 0, description: "On disk; what several keep counts once."}
        pins: {type: array, items: {$ref: "#/components/schemas/Pin"}}
    Pin:
      type: object
      additionalProperties: false
      required: [image, digest, owner, pinned, parts, size_bytes, whole]
      properties:
        image: {type: string}
        digest: {type: string}
        owner: {type: string, enum: [operator, rules, push, held tag], description: "By hand, by `warm` in the configuration, by a client's push, or by `tidepool tag`."}
        members: {type: array, items: {type: string}, description: "Of the cluster, that have pinned it."}
        pinned: {type: string, format: date-time}
        as_of: {type: string, format: date-time, description: When the upstream said that the name stands for the digest.}
        parts: {$ref: "#/components/schemas/Count"}
        size_bytes: {$ref: "#/components/schemas/Count"}
        whole: {type: boolean, description: "All of it is here; what is damaged is fetched anew by the next warming."}
    Unpinned:
      type: object
      additionalProperties: false
      required: [schema, images]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        images:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [image, unpinned]
            properties:
              image: {type: string}
              unpinned: {type: boolean}
              members: {type: array, items: {type: string}, description: "Of a cluster: where it was pinned by hand."}
              gone: {type: array, items: {type: string}, description: "Members that are gone and whose rules pinned it: copies of these pins are taken back."}
              rules: {type: array, items: {type: string}, description: "Members whose rules pin it: they keep it."}
              error: {type: string, description: Why not.}
        silent: {type: array, items: {type: string}, description: "Members that did not say what they pin; they take it back upon hearing of it."}
    Tagged:
      type: object
      additionalProperties: false
      required: [schema, image, held, released]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        image: {type: string, description: "With the tag."}
        digest: {type: string}
        held: {type: boolean, description: "The tag does not follow its registry until it is released."}
        released: {type: boolean, description: "The tag follows its registry again."}
    Purged:
      type: object
      additionalProperties: false
      required: [schema, dry_run, told, images]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        dry_run: {type: boolean, description: Nothing was forgotten.}
        told: {type: integer, minimum: 0, description: "Other members that are alive, and were told."}
        silent: {type: array, items: {type: string}, description: "Members that did not say what they pin: where they pin any of it, they keep it."}
        images:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [image, names, things, bytes]
            properties:
              image: {type: string}
              names: {type: integer, minimum: 0, description: Tags and lists.}
              things: {type: integer, minimum: 0, description: "Manifests, lists and blobs that were held here."}
              bytes: {$ref: "#/components/schemas/Count"}
              error: {type: string, description: Why nothing of it was forgotten.}
    Sum:
      type: object
      additionalProperties: false
      required: [pulls, bytes]
      properties:
        pulls: {$ref: "#/components/schemas/Count"}
        bytes: {$ref: "#/components/schemas/Count"}
    Row:
      type: object
      additionalProperties: false
      required: [name, total, last_30_days, spent_pulls_30_days]
      properties:
        name: {type: string}
        total: {$ref: "#/components/schemas/Sum"}
        last_30_days: {$ref: "#/components/schemas/Sum"}
        spent_pulls_30_days: {type: integer, format: int64, minimum: 0, description: Manifests that were requested from the upstream.}
    Saved:
      type: object
      additionalProperties: false
      required: [schema, since, upstreams, repositories, clients]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        since: {type: string, format: date-time, description: Of the totals.}
        upstreams: {type: array, items: {$ref: "#/components/schemas/Row"}}
        repositories: {type: array, items: {$ref: "#/components/schemas/Row"}}
        clients: {type: array, items: {$ref: "#/components/schemas/Row"}, description: "Networks: /24, or /64 of IPv6."}
    Status:
      type: object
      additionalProperties: false
      required: [schema, version, go, now, started, hits, saved, downloads, disk, memory, upstreams]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        version: {type: string}
        revision: {type: string, description: Of the source.}
        go: {type: string}
        sigstore: {type: boolean, description: It checks signatures by issuer and subject.}
        now: {type: string, format: date-time}
        started: {type: string, format: date-time}
        hits:
          type: object
          description: Answers since the start, by where their content came from. `flight` is a download that was under way already, `peer` another member of the cluster.
          additionalProperties: false
          required: [memory, disk, flight, peer, upstream]
          properties:
            memory: {$ref: "#/components/schemas/Count"}
            disk: {$ref: "#/components/schemas/Count"}
            flight: {$ref: "#/components/schemas/Count"}
            peer: {$ref: "#/components/schemas/Count"}
            upstream: {$ref: "#/components/schemas/Count"}
        saved:
          type: object
          description: What was saved at all upstreams.
          additionalProperties: false
          required: [since_start, last_30_days, total, since]
          properties:
            since_start: {$ref: "#/components/schemas/Sum"}
            last_30_days: {$ref: "#/components/schemas/Sum"}
            total: {$ref: "#/components/schemas/Sum"}
            since: {type: string, format: date-time, description: Of the total.}
        downloads: {type: integer, minimum: 0, description: Under way.}
        bucket:
          type: object
          description: The bucket, if there is one.
          additionalProperties: false
          required: [url]
          properties:
            url: {type: string, description: "As in the configuration: s3://BUCKET/PREFIX."}
            since: {type: string, format: date-time, description: "When it became usable, or unusable."}
            error: {type: string, description: "Why it cannot be used: pushes wait, and stored content is served."}
            ignores_conditions: {type: boolean, description: "Its storage ignores conditional writes, so immutable tags take no pushes."}
            moving:
              type: object
              description: How far the upload of images is that were pushed before there was a bucket. It is missing when all are there.
              additionalProperties: false
              required: [images, moved, bytes, moved_bytes]
              properties:
                images: {type: integer, minimum: 0, description: Since this server started.}
                moved: {type: integer, minimum: 0}
                bytes: {$ref: "#/components/schemas/Count"}
                moved_bytes: {$ref: "#/components/schemas/Count"}
                error: {type: string, description: "Why the last image that failed is not there yet. It is tried again each minute."}
            cached:
              type: object
              description: "Blobs and manifests of upstream registries since the start, if they are kept there too."
              additionalProperties: false
              required: [found, missing, uploaded, dropped]
              properties:
                found: {allOf: [{$ref: "#/components/schemas/Count"}], description: Read from the bucket.}
                missing: {allOf: [{$ref: "#/components/schemas/Count"}], description: Fetched from their registry.}
                uploaded: {$ref: "#/components/schemas/Count"}
                dropped: {allOf: [{$ref: "#/components/schemas/Count"}], description: "Not uploaded, because the bucket was slow or could not be used."}
        disk:
          type: object
          additionalProperties: false
          required: [used_bytes, budget_bytes, entries, scanned, pinned_bytes]
          properties:
            used_bytes: {$ref: "#/components/schemas/Count"}
            budget_bytes: {$ref: "#/components/schemas/Count"}
            entries: {type: integer, minimum: 0}
            pinned_bytes: {type: integer, format: int64, minimum: 0, description: "Of used_bytes, what is never evicted."}
            replaced_bytes: {type: integer, format: int64, minimum: 0, description: "Of pinned_bytes, images whose tags were pushed again (push.replaced)."}
            deleted_bytes: {type: integer, format: int64, minimum: 0, description: "Of pinned_bytes, deleted images (push.untagged). A push takes their space."}
            scanned: {type: boolean, description: "False while it is being read over after the start, and used_bytes grows."}
            error: {type: string, description: "What is wrong with it, where something is: content is served all the same."}
            error_since: {type: string, format: date-time, description: When it became full or could not be written.}
        memory:
          type: object
          additionalProperties: false
          required: [used_bytes, budget_bytes]
          properties:
            used_bytes: {$ref: "#/components/schemas/Count"}
            budget_bytes: {$ref: "#/components/schemas/Count"}
        logins: {$ref: "#/components/schemas/Logins"}
        cluster: {$ref: "#/components/schemas/Cluster"}
        upstreams: {type: array, items: {$ref: "#/components/schemas/Upstream"}, description: By name.}
    Logins:
      type: object
      description: What has to be done about logins. It is missing if that is nothing.
      additionalProperties: false
      properties:
        faults:
          type: array
          description: Files of users, groups, tokens and certificates with faults. Faulty lines grant nothing; all others hold.
          items:
            type: object
            additionalProperties: false
            required: [key, message]
            properties:
              key: {type: string, enum: [htpasswd, groups, tokens, tls_cert], description: "In the configuration, under access."}
              lines: {type: integer, minimum: 1, description: "How many are faulty. Missing: the file cannot be read, and its last content holds."}
              names: {type: array, items: {type: string}, description: "The first ones whom these lines are about."}
              message: {type: string}
        ending:
          type: array
          description: What ends within 14 days or has ended, the soonest first.
          items:
            type: object
            additionalProperties: false
            required: [kind, name, until]
            properties:
              kind: {type: string, enum: [token, certificate, upstream]}
              name: {type: string}
              until: {type: string, format: date-time}
    Upstream:
      type: object
      additionalProperties: false
      required: [name, configured, offline, requests, failures, limited_pulls, limited_requests, unasked, received_bytes, downloads, endpoints]
      properties:
        name: {type: string}
        configured: {type: boolean, description: "False: a client named it, and any_upstream allows it."}
        offline: {type: boolean}
        requests: {$ref: "#/components/schemas/Count"}
        failures: {$ref: "#/components/schemas/Count"}
        limited_pulls: {type: integer, format: int64, minimum: 0, description: Requests refused because of a limit on pulls.}
        limited_requests: {type: integer, format: int64, minimum: 0, description: Requests refused because of a limit on requests of every kind.}
        unasked: {type: integer, format: int64, minimum: 0, description: Requests not made because of a limit that was known.}
        received_bytes: {$ref: "#/components/schemas/Count"}
        downloads: {type: integer, minimum: 0, description: "Of blobs, under way."}
        refused_logins: {type: array, items: {type: string}, description: Usernames of configured logins that it refuses at present.}
        endpoints: {type: array, items: {$ref: "#/components/schemas/Endpoint"}}
    Endpoint:
      type: object
      additionalProperties: false
      required: [url, state, up, circuit]
      properties:
        url: {type: string}
        state: {type: string, enum: [ok, not asked yet, down, login refused, offline]}
        reason: {type: string, description: Of the state.}
        up: {type: boolean, description: "Its last request was answered, or is some minutes ago."}
        circuit: {type: string, enum: [closed, half-open, open]}
        circuit_until: {type: string, format: date-time, description: When an open circuit will be half-open.}
        error: {type: string, description: The last failure of an endpoint that is not up.}
        failing_since: {type: string, format: date-time, description: The first of its failures in a row.}
        pace:
          type: object
          description: How many requests are let out at most, where that is bounded.
          additionalProperties: false
          required: [requests, window_seconds]
          properties:
            requests: {type: integer, minimum: 1}
            window_seconds: {type: number, minimum: 0}
        quiet_until: {type: string, format: date-time, description: "It refused requests of every kind: nothing is sent before."}
        accounts: {type: array, items: {$ref: "#/components/schemas/Account"}, description: Those whose pulls it limits.}
    Account:
      type: object
      additionalProperties: false
      required: [account]
      properties:
        account: {type: string, description: "The username; empty: nobody in particular."}
        source: {type: string, description: "Whom it counts, in its own words: an address or an account."}
        limit: {type: integer, minimum: 0, description: "Pulls in a window, where it said so."}
        remaining: {type: integer, minimum: 0}
        blocked_until: {type: string, format: date-time, description: No pull is granted before.}
        used_up_at: {type: string, format: date-time, description: When no pulls are left if clients go on as in the last hour.}
