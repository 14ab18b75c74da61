# For promtool test rules.
rule_files: [../../../../../deploy/monitoring/alerts.yaml]
evaluation_interval: 1m
tests:
  # An endpoint counts as down until a request has tested it. If nobody requests anything after an outage, the alert must end.
  - interval: 1m
    input_series:
      - {series: 'tidepool_upstream_endpoint_up{instance="a",upstream="docker.io",endpoint="https://r1"}', values: '1x10 0x100'}
      - {series: 'tidepool_upstream_failures_total{instance="a",upstream="docker.io"}', values: '0x10 1+4x30 121x70'}
    promql_expr_test:
      - {eval_time: 30m, expr: 'count(ALERTS{alertname="TidepoolUpstreamDown",alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="TidepoolUpstreamDown",alertstate="firing"})', exp_samples: []}
  # A rule that is tried out refuses nothing.
  - interval: 1m
    input_series:
      - {series: 'tidepool_admit_refused_total{instance="a",reason="unsigned",dry_run="no"}', values: '0x10 1x60'}
      - {series: 'tidepool_admit_refused_total{instance="a",reason="new",dry_run="yes"}', values: '0x10 9x60'}
      - {series: 'tidepool_admit_held_tags{instance="a",gives="earlier"}', values: '0x10 2x120'}
      - {series: 'tidepool_admit_held_tags{instance="a",gives="nothing"}', values: '0x10 2x100 0x10'}
    promql_expr_test:
      - {eval_time: 15m, expr: 'count by (reason) (ALERTS{alertname="TidepoolImagesRefused",alertstate="firing"})', exp_samples: [{labels: '{reason="unsigned"}', value: 1}]}
      - {eval_time: 40m, expr: 'count(ALERTS{alertname="TidepoolImagesRefused",alertstate="firing"})', exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="TidepoolImagesWait",alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 115m, expr: 'count(ALERTS{alertname="TidepoolImagesWait",alertstate="firing"})', exp_samples: []}
  # Denied pulls raise the alert for exactly as long as the other views report them.
  - interval: 1m
    input_series:
      - {series: 'tidepool_upstream_pulls_denied{instance="a",upstream="docker.io"}', values: '1x5 0x10'}
    promql_expr_test:
      - {eval_time: 3m, expr: 'count(ALERTS{alertname="TidepoolPullsRefused",alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 9m, expr: 'count(ALERTS{alertname="TidepoolPullsRefused",alertstate="firing"})', exp_samples: []}
  # Background work stops exactly at the reserve, and tags are held back from then on.
  - interval: 1m
    input_series:
      - {series: 'tidepool_upstream_pulls_remaining{instance="a",upstream="docker.io"}', values: '11x9 10x20'}
      - {series: 'tidepool_upstream_pull_limit{instance="a",upstream="docker.io"}', values: '100x30'}
      - {series: 'tidepool_tags_held_back{instance="a"}', values: '0x11 1x18'}
    promql_expr_test:
      - {eval_time: 9m, expr: 'count(ALERTS{alertname=~"TidepoolPullLimitNear|TidepoolTagsHeldBack",alertstate="firing"})', exp_samples: []}
      - {eval_time: 20m, expr: 'count(ALERTS{alertname=~"TidepoolPullLimitNear|TidepoolTagsHeldBack",alertstate="firing"})', exp_samples: [{value: 2}]}
