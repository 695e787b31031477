resources:
# The smallest service: an address that moves when its node fails.
- primitive: address
  agent: IPaddr2
  params: {ip: 192.168.7.200, cidr_netmask: 24}
  operations:
  - monitor: {interval: 10s}
