# Alerts for Prometheus: rule_files: [alerts.yaml]. Each says what to look at. Check them with: promtool check rules alerts.yaml
groups:
  - name: tidepool
    rules:
      - alert: TidepoolDown
        expr: up{job=~".*tidepool.*"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Clients without a fallback cannot pull. See the log of the process, and whether another one uses its data directory."
      - alert: TidepoolFailsPulls
        expr: sum by (instance) (rate(tidepool_http_requests_total{status=~"5.."}[10m])) / sum by (instance) (rate(tidepool_http_requests_total[10m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} fails {{ $value | humanizePercentage }} of its requests"
          description: "Its log names the reason of each (level warn). tidepool status shows which upstream is in trouble."
      - alert: TidepoolUpstreamDown
        # An endpoint is down until a request has tested it, so an idle server would have this alert for long.
        expr: max by (instance, upstream) (tidepool_upstream_endpoint_up) == 0 and sum by (instance, upstream) (increase(tidepool_upstream_failures_total[10m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.upstream }} cannot be reached from {{ $labels.instance }}"
          description: "Stored images are still served, new ones fail. tidepool status has the last error."
      - alert: TidepoolLoginRefused
        expr: tidepool_upstream_refused_logins > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.upstream }} refuses tidepool's login"
          description: "Private images that are not stored cannot be pulled. Renew the password file or the credentials of this upstream."
      - alert: TidepoolLoginEnds
        expr: tidepool_login_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.name }} of {{ $labels.instance }} ends soon, or has ended"
          description: "Clients that use it are refused then, also from images that everyone may pull. Create another one, and give it to them. tidepool status has the time."
      - alert: TidepoolLoginsFaulty
        expr: tidepool_access_faults > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "access.{{ $labels.file }} of {{ $labels.instance }} has faults"
          description: "Faulty lines grant nothing, so somebody cannot log in. If the file cannot be read at all, its last content holds, also of a certificate that should be renewed. tidepool status says who and why."
      - alert: TidepoolConfigRefused
        expr: tidepool_config_refused > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses its changed configuration"
          description: "It goes on with the one before, but would not start again. /healthz?verbose and the log say what is wrong."
      - alert: TidepoolBucketDown
        expr: tidepool_bucket_down > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot use its bucket"
          description: "Pushes are refused, and pushed images that are not on its disk cannot be pulled. tidepool status says why."
      - alert: TidepoolPullLimitNear
        expr: tidepool_upstream_pulls_remaining / tidepool_upstream_pull_limit <= 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the pulls at {{ $labels.upstream }} are left"
          description: "Moved tags are held back, and new images will soon be refused. tidepool status lists who has spent the pulls; credentials raise the limit."
      - alert: TidepoolTagsHeldBack
        expr: tidepool_tags_held_back > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} serves older images for {{ $value }} moved tags, to save pulls"
          description: "tidepool status lists the tags, and who has spent the pulls. Tags with fresh: never may use the reserve."
      - alert: TidepoolPullsRefused
        expr: sum by (instance) (increase(tidepool_http_limited_refusals_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.instance }} are refused because an upstream limits pulls"
          description: "tidepool status shows who is stopped, and until when. Give the client a share (shares), the upstream other credentials, or warm the images at night."
      - alert: TidepoolImagesRefused
        expr: sum by (instance, reason) (increase(tidepool_admit_refused_total{dry_run="no"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses images, because they are {{ $labels.reason }}"
          description: "A rule under admit asks for an age (new) or a signature (unsigned). tidepool admit IMAGE --dry-run explains what a client gets."
      - alert: TidepoolImagesWait
        expr: sum by (instance) (tidepool_admit_held_tags) > 0
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} tags of {{ $labels.instance }} do not give their newest image"
          description: "A rule under admit holds it back. tidepool status lists them, and from when they give it; tidepool admit serves an urgent one at once."
      - alert: TidepoolImagesVanished
        # A pinned image is safe, so it is reported for one day.
        expr: >-
          sum by (instance) (tidepool_vanished_images{state!="pinned"}) > 0 or
          sum by (instance) (tidepool_vanished_images{state="pinned"} > min_over_time(tidepool_vanished_images{state="pinned"}[1d]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} may have the last copy of {{ $value }} images"
          description: "Their registries have deleted them. tidepool status lists them, with who has pulled them last. Pin or purge each."
      - alert: TidepoolImagesAtRisk
        expr: sum by (instance, reason) (tidepool_images_at_risk) > 0
        for: 3h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} images in use at {{ $labels.instance }} would not survive a registry outage: {{ $labels.reason }}"
          description: "tidepool status lists them, with what to do about each."
      - alert: TidepoolDiskFailed
        expr: tidepool_disk_failed > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not store new images"
          description: "They are fetched again at each pull. Its disk is full, read-only or failing: /healthz?verbose says which."
      - alert: TidepoolDiskPinned
        expr: tidepool_disk_pinned_bytes / tidepool_disk_budget_bytes > 0.9
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the disk budget of {{ $labels.instance }} is pinned"
          description: "Little is left for other images. Unpin some (tidepool pin lists them), or raise disk."
      - alert: TidepoolEvictsMuch
        expr: rate(tidepool_cache_evicted_total[1h]) > 0.5 * rate(tidepool_cache_landed_total[1h]) and rate(tidepool_cache_landed_total[1h]) > 0.1
        for: 6h
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} evicts nearly as much as it stores"
          description: "Images are fetched again and again. Raise disk, or add members."
      - alert: TidepoolCorruptContent
        expr: increase(tidepool_cache_corrupt_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} met content that does not match its digest"
          description: "It was not served. The log says whether an upstream or the disk is the cause; if it is the disk, replace it."
      - alert: TidepoolPushesRefused
        expr: tidepool_cluster_pushes_refused == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses pushes and pulls by tag, because members are missing"
          description: "tidepool ring names them. Start them again; for one that will not come back: tidepool ring --lost NAME."
      - alert: TidepoolMemberLost
        expr: sum by (instance) (tidepool_cluster_members) < max_over_time(sum by (instance) (tidepool_cluster_members)[1h:1m])
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} sees {{ $value }} members, and saw more an hour ago"
          description: "tidepool ring lists those that are there. The others hold their share again as soon as they are back."
      - alert: TidepoolLogLost
        expr: increase(tidepool_log_dropped_total[15m]) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} loses log lines"
          description: "What reads its log, or the disk of the audit log, is too slow."
