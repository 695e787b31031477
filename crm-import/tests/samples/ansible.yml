---
- hosts: shop
  vars:
    service_ip: 192.0.2.10
    ha_cluster_hacluster_password: hunter2
    ha_cluster_cluster_name: shop
    ha_cluster_node_options:
      - node_name: alpha
      - node_name: delta
    ha_cluster_resource_primitives:
      - id: ipmi
        agent: stonith:fence_ipmilan
        instance_attrs:
          - attrs:
              - name: password
                value: !vault |
                  $ANSIBLE_VAULT;1.1;AES256
                  hunter2
              - name: lanplus
                value: 1
              - {name: ip, value: "{{ lookup('env', 'BMC') }}"}
          - attrs:
              - value: hunter2
                name: passwd
      - id: ip
        agent: ocf:heartbeat:IPaddr2
        instance_attrs:
          - attrs:
              - {name: ip, value: "{{ service_ip }}"}
        operations: &often
          - action: monitor
            attrs: [{name: interval, value: 5s}]
      - id: db
        agent: ocf:pacemaker:Stateful
        operations: *often
    ha_cluster_resource_clones:
      - resource_id: db
        promotable: yes
    ha_cluster_constraints_colocation:
      - resource_follower: {id: ip}
        resource_leader: {id: db-clone, role: promoted}
    ha_cluster_constraints_order:
      - resource_first: {id: db-clone, action: promote}
        resource_then: {id: ip}
    ha_cluster_constraints_location:
      - resource: {id: ip}
        rule: rack eq 1 or rack eq 2 and defined uplink
        options: [{name: score, value: 30}]
  roles:
    - linux-system-roles.ha_cluster
