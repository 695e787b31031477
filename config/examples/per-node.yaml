resources:
# The parameters depend on the node. The set with the highest score wins.
- primitive: uplink
  agent: IPaddr2
  params:
  - {$score: 2, $rule: "#uname eq alpha", ip: 192.168.7.201}
  - {$score: 1, ip: 192.168.7.202, cidr_netmask: 24}
  operations:
  - monitor: {interval: 10s}
