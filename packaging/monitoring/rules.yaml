# Alert rules for Prometheus. Give each cluster one scrape job, whose name starts with `crm`.
#
# Every node exports the state of the whole cluster. The rules therefore merge the nodes of a job,
# and leave out those without a quorum, whose view is out of date.
groups:
  - name: crm
    rules:
      - alert: CrmUnreachable
        expr: up{job=~"crm.*"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} sends no metrics"
          description: Check the machine and `systemctl status crm-web`.

      - alert: CrmClusterSilent
        expr: max by (job) (up{job=~"crm.*"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No node of {{ $labels.job }} sends metrics"
          description: Check the machines and their network.

      - alert: CrmDaemonDown
        expr: crm_up == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "crmd on {{ $labels.instance }} does not answer"
          description: See `journalctl -u crmd` there.

      - alert: CrmNoQuorum
        expr: ha_cluster_corosync_quorate{job=~"crm.*"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no quorum"
          description: See `crm status` there.

      - alert: CrmCriticalProblem
        expr: >-
          max by (job, code, subject) (crm_problem{severity="critical"}
          and on (job, instance) ha_cluster_corosync_quorate == 1)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.subject }}: {{ $labels.code }}"
          description: "`crm cluster health` has the details and the remedy."

      # An operator has asked for maintenance and standby.
      - alert: CrmProblem
        expr: >-
          max by (job, code, subject) (crm_problem{severity="warning", code!~"maintenance|node-standby"}
          and on (job, instance) ha_cluster_corosync_quorate == 1)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.subject }}: {{ $labels.code }}"
          description: "`crm cluster health` has the details and the remedy."

      - alert: CrmDependsOnOneNode
        expr: >-
          min by (job, node) (crm_node_safe_to_lose
          and on (job, instance) ha_cluster_corosync_quorate == 1) == 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A service would stop if {{ $labels.node }} failed"
          description: "`crm safe` says why."

      - alert: CrmSlowWrites
        expr: >-
          sum by (job, name) (rate(crm_volume_write_seconds_total[5m]))
          / sum by (job, name) (rate(crm_volume_writes_total[5m])) > 0.25
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A write to {{ $labels.name }} takes more than 250 ms on average"
          description: Check the disks of all replicas, and the links between them.

      # CrmProblem tells of a pool that is 80 % full. This rule sees a fast one coming. In a plain
      # volume group, a write never lacks space.
      - alert: CrmPoolFilling
        expr: >-
          min by (job, pool, node) ((crm_pool_free_bytes{kind!="lvm"} + 6 * 3600 * deriv(crm_pool_free_bytes[1h]))
          and crm_pool_used_ratio > 0.5
          and on (job, instance) ha_cluster_corosync_quorate == 1) < 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The pool {{ $labels.pool }} on {{ $labels.node }} is full within 6 hours at this rate"
          description: "Enlarge it, or delete snapshots. `crm pool status` shows what it holds."
