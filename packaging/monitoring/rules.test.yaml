# Unit tests of the alert rules: `promtool test rules rules.test.yaml`. Each rule is quiet before its
# delay has passed, and fires after it. The series that must not fire are there all the time.
rule_files:
  - rules.yaml
tests:
  - name: one node is unreachable
    interval: 1m
    input_series:
      - {series: 'up{job="crm", instance="a"}', values: 0x9}
      - {series: 'up{job="crm", instance="b"}', values: 1x9}
      - {series: 'up{job="other", instance="a"}', values: 0x9}
    alert_rule_test:
      - {alertname: CrmUnreachable, eval_time: 4m}
      - alertname: CrmUnreachable
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: crm, instance: a}
            exp_annotations:
              summary: "a sends no metrics"
              description: "Check the machine and `systemctl status crm-web`."

  - name: the last node falls silent
    interval: 1m
    input_series:
      - {series: 'up{job="crm", instance="a"}', values: 0x9}
      - {series: 'up{job="crm", instance="b"}', values: 1x4 0x4}
      - {series: 'up{job="other", instance="a"}', values: 0x9}
    alert_rule_test:
      - {alertname: CrmClusterSilent, eval_time: 5m}
      - alertname: CrmClusterSilent
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, job: crm}
            exp_annotations:
              summary: "No node of crm sends metrics"
              description: "Check the machines and their network."

  - name: crmd is down
    interval: 1m
    input_series:
      - {series: 'crm_up{job="crm", instance="a"}', values: 1 0x4}
      - {series: 'crm_up{job="crm", instance="b"}', values: 1x5}
    alert_rule_test:
      - {alertname: CrmDaemonDown, eval_time: 1m}
      - alertname: CrmDaemonDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: crm, instance: a}
            exp_annotations:
              summary: "crmd on a does not answer"
              description: "See `journalctl -u crmd` there."

  - name: one node has no quorum
    interval: 1m
    input_series:
      - {series: 'ha_cluster_corosync_quorate{job="crm", instance="a"}', values: 1x5}
      - {series: 'ha_cluster_corosync_quorate{job="crm", instance="b"}', values: 1x5}
      - {series: 'ha_cluster_corosync_quorate{job="crm", instance="c"}', values: 0x5}
    alert_rule_test:
      - {alertname: CrmNoQuorum, eval_time: 0m}
      - alertname: CrmNoQuorum
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: crm, instance: c}
            exp_annotations:
              summary: "c has no quorum"
              description: "See `crm status` there."

  - name: two nodes report one critical problem, and a node without a quorum does not count
    interval: 1m
    input_series:
      - {series: 'ha_cluster_corosync_quorate{job="crm", instance="a"}', values: 1x5}
      - {series: 'ha_cluster_corosync_quorate{job="crm", instance="b"}', values: 1x5}
      - {series: 'ha_cluster_corosync_quorate{job="crm", instance="c"}', values: 0x5}
      - {series: 'crm_problem{job="crm", instance="a", code="split-brain", severity="critical", subject="volume:r0"}', values: 1x5}
      - {series: 'crm_problem{job="crm", instance="b", code="split-brain", severity="critical", subject="volume:r0"}', values: 1x5}
      - {series: 'crm_problem{job="crm", instance="a", code="link-down", severity="warning", subject="node:c"}', values: 1x5}
      - {series: 'crm_problem{job="crm", instance="c", code="node-lost", severity="critical", subject="node:a"}', values: 1x5}
    alert_rule_test:
      - {alertname: CrmCriticalProblem, eval_time: 0m}
      - alertname: CrmCriticalProblem
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: crm, code: split-brain, subject: "volume:r0"}
            exp_annotations:
              summary: "volume:r0: split-brain"
              description: "`crm cluster health` has the details and the remedy."

  - name: two nodes report one warning, and a standby is none
    interval: 1m
    input_series:
      - {series: 'ha_cluster_corosync_quorate{job="crm", instance="a"}', values: 1x15}
      - {series: 'ha_cluster_corosync_quorate{job="crm", instance="b"}', values: 1x15}
      - {series: 'ha_cluster_corosync_quorate{job="crm", instance="c"}', values: 0x15}
      - {series: 'crm_problem{job="crm", instance="a", code="link-down", severity="warning", subject="node:c"}', values: 1x15}
      - {series: 'crm_problem{job="crm", instance="b", code="link-down", severity="warning", subject="node:c"}', values: 1x15}
      - {series: 'crm_problem{job="crm", instance="a", code="node-standby", severity="warning", subject="node:b"}', values: 1x15}
      - {series: 'crm_problem{job="crm", instance="a", code="split-brain", severity="critical", subject="volume:r0"}', values: 1x15}
      - {series: 'crm_problem{job="crm", instance="c", code="link-down", severity="warning", subject="node:a"}', values: 1x15}
    alert_rule_test:
      - {alertname: CrmProblem, eval_time: 9m}
      - alertname: CrmProblem
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: crm, code: link-down, subject: "node:c"}
            exp_annotations:
              summary: "node:c: link-down"
              description: "`crm cluster health` has the details and the remedy."

  - name: the services depend on one node
    interval: 1m
    input_series:
      - {series: 'ha_cluster_corosync_quorate{job="crm", instance="a"}', values: 1x70}
      - {series: 'ha_cluster_corosync_quorate{job="crm", instance="b"}', values: 1x70}
      - {series: 'ha_cluster_corosync_quorate{job="crm", instance="c"}', values: 0x70}
      - {series: 'crm_node_safe_to_lose{job="crm", instance="a", node="a"}', values: 0x70}
      - {series: 'crm_node_safe_to_lose{job="crm", instance="b", node="a"}', values: 0x70}
      - {series: 'crm_node_safe_to_lose{job="crm", instance="a", node="b"}', values: 1x70}
      - {series: 'crm_node_safe_to_lose{job="crm", instance="c", node="b"}', values: 0x70}
    alert_rule_test:
      - {alertname: CrmDependsOnOneNode, eval_time: 59m}
      - alertname: CrmDependsOnOneNode
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, job: crm, node: a}
            exp_annotations:
              summary: "A service would stop if a failed"
              description: "`crm safe` says why."

  - name: one volume is slow, one is fast and one is idle
    interval: 1m
    input_series:
      - {series: 'crm_volume_write_seconds_total{job="crm", instance="a", name="slow"}', values: 0+30x30}
      - {series: 'crm_volume_writes_total{job="crm", instance="a", name="slow"}', values: 0+100x30}
      - {series: 'crm_volume_write_seconds_total{job="crm", instance="a", name="fast"}', values: 0+20x30}
      - {series: 'crm_volume_writes_total{job="crm", instance="a", name="fast"}', values: 0+100x30}
      - {series: 'crm_volume_write_seconds_total{job="crm", instance="a", name="idle"}', values: 0+0x30}
      - {series: 'crm_volume_writes_total{job="crm", instance="a", name="idle"}', values: 0+0x30}
    alert_rule_test:
      - {alertname: CrmSlowWrites, eval_time: 14m}
      - alertname: CrmSlowWrites
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: crm, name: slow}
            exp_annotations:
              summary: "A write to slow takes more than 250 ms on average"
              description: "Check the disks of all replicas, and the links between them."

  - name: one pool fills fast; the others are slow, mostly empty, not thin, or seen without a quorum
    interval: 1m
    input_series:
      - {series: 'ha_cluster_corosync_quorate{job="crm", instance="a"}', values: 1x30}
      - {series: 'ha_cluster_corosync_quorate{job="crm", instance="c"}', values: 0x30}
      - {series: 'crm_pool_free_bytes{job="crm", instance="a", pool="fast", node="a", kind="lvm-thin"}', values: 3000-10x30}
      - {series: 'crm_pool_used_ratio{job="crm", instance="a", pool="fast", node="a", kind="lvm-thin"}', values: 0.7x30}
      - {series: 'crm_pool_free_bytes{job="crm", instance="a", pool="slow", node="a", kind="zfs"}', values: 3000-5x30}
      - {series: 'crm_pool_used_ratio{job="crm", instance="a", pool="slow", node="a", kind="zfs"}', values: 0.7x30}
      - {series: 'crm_pool_free_bytes{job="crm", instance="a", pool="empty", node="a", kind="directory"}', values: 3000-10x30}
      - {series: 'crm_pool_used_ratio{job="crm", instance="a", pool="empty", node="a", kind="directory"}', values: 0.2x30}
      - {series: 'crm_pool_free_bytes{job="crm", instance="a", pool="thick", node="a", kind="lvm"}', values: 3000-10x30}
      - {series: 'crm_pool_used_ratio{job="crm", instance="a", pool="thick", node="a", kind="lvm"}', values: 0.7x30}
      - {series: 'crm_pool_free_bytes{job="crm", instance="c", pool="stale", node="a", kind="zfs"}', values: 3000-10x30}
      - {series: 'crm_pool_used_ratio{job="crm", instance="c", pool="stale", node="a", kind="zfs"}', values: 0.7x30}
    alert_rule_test:
      - {alertname: CrmPoolFilling, eval_time: 14m}
      - alertname: CrmPoolFilling
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: crm, pool: fast, node: a}
            exp_annotations:
              summary: "The pool fast on a is full within 6 hours at this rate"
              description: "Enlarge it, or delete snapshots. `crm pool status` shows what it holds."
