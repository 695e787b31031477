cluster:
  # No node gets more than it has memory for. If one fails, the more important job runs.
  placement-strategy: balanced
nodes: {alpha: {}, delta: {}}
capacities:
  alpha: {memory: 16}
  delta: {memory: 16}
resources:
- template: job
  agent: Dummy
  operations:
  - monitor: {interval: 10s}
- {primitive: billing, agent: "@job", utilization: {memory: 12}, meta: {priority: 10}}
- {primitive: reports, agent: "@job", utilization: {memory: 8}}
