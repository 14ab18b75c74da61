# For promtool test rules. These cases span more than a day, so the rules are evaluated less often.
rule_files: [../../../../../deploy/monitoring/alerts.yaml]
evaluation_interval: 10m
tests:
  # A vanished image is reported until it is purged, or for a day after it was pinned.
  - interval: 5m
    input_series:
      - {series: 'tidepool_vanished_images{instance="a",state="kept"}', values: '0x11 1x23 0x400'}
      - {series: 'tidepool_vanished_images{instance="a",state="pinned"}', values: '0x35 1x400'}
    promql_expr_test:
      - {eval_time: 50m, expr: 'count(ALERTS{alertname="TidepoolImagesVanished",alertstate="firing"})', exp_samples: []}
      - {eval_time: 2h, expr: 'count(ALERTS{alertname="TidepoolImagesVanished",alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 20h, expr: 'count(ALERTS{alertname="TidepoolImagesVanished",alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 28h, expr: 'count(ALERTS{alertname="TidepoolImagesVanished",alertstate="firing"})', exp_samples: []}
