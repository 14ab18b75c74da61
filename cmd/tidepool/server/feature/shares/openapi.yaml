# This part is added to proxy/admin/openapi.yaml.
components:
  schemas:
    Status:
      x-fields:
        pulls: Who has spent the current window of each pull rate limit, and which tags are held back to save pulls, in the whole cluster.
        pulls.spenders: For each limit, the 100 largest spenders, followed by the sum of the rest as the client "others".
        pulls.spenders[].account: The account that the limit applies to. Absent for requests without credentials.
        pulls.spenders[].client: The client as written in a rule, or "tidepool". Without access rules, other hosts see only networks.
        pulls.spenders[].share: The configured share that it spends from.
        pulls.spenders[].stopped: Why its next pull would be rejected.
        pulls.held_back: Up to 100 tags that have moved upstream, and whose stored images clients got in the last 30 minutes.
