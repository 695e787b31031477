#!/usr/bin/python3
"""An Ansible module that makes files the configuration of a cluster."""

DOCUMENTATION = """
module: crm_config
short_description: Make files the configuration of a crm cluster
description:
  - Runs C(crm plan), and then C(crm apply) with the saved plan. Run it on one node.
  - Check mode only plans. Diff mode shows the objects that change, with their passwords.
options:
  src: {description: "Files on the node: crm text, YAML or XML.", type: list, elements: path}
  content: {description: The configuration itself., type: str}
  prune: {description: Delete the objects that are not given., type: bool, default: true}
  allow_unplaced: {description: Go on if a resource would find no node., type: bool, default: false}
  wait: {description: Wait until the cluster has carried out the change., type: bool, default: true}
  confirm: {description: Take the change back after this time unless C(crm confirm) runs., type: str}
  executable: {description: The program. The package calls it so beside crmsh too., default: crmx}
"""

RETURN = """
actions: {description: What is started and stopped., returned: always, type: list}
downtime: {description: The interruption of each resource., returned: always, type: dict}
unplaced: {description: The resources without a node and why., returned: always, type: dict}
"""

import json
import os

from ansible.module_utils.basic import AnsibleModule

UNCHANGED, CHANGED, UNPLACED = 0, 2, 3


def main():
    module = AnsibleModule(
        argument_spec=dict(
            src=dict(type="list", elements="path"),
            content=dict(type="str", no_log=True),
            prune=dict(type="bool", default=True),
            allow_unplaced=dict(type="bool", default=False),
            wait=dict(type="bool", default=True),
            confirm=dict(type="str"),
            executable=dict(type="str", default="crmx"),
        ),
        supports_check_mode=True,
    )
    given, plan = module.params, os.path.join(module.tmpdir, "plan")
    files = (given["src"] or []) + (["-"] if given["content"] else [])
    if not files:
        module.fail_json(msg="src or content is needed")

    def crm(words, data=None):
        return module.run_command([given["executable"], *words], data=data, expand_user_and_vars=False)

    prune = "--prune" if given["prune"] else "--no-prune"
    code, out, err = crm(["plan", "-o", "json", "--out", plan, prune, "--", *files], given["content"])
    if code not in (UNCHANGED, CHANGED, UNPLACED) or not out:
        module.fail_json(msg=err, rc=code)
    result = json.loads(out)
    objects = result.pop("objects")
    if module._diff:
        result["diff"] = dict(prepared="\n".join(objects))
    if code == UNPLACED and not given["allow_unplaced"]:
        module.fail_json(msg="a resource would find no node", **result)
    if objects and not module.check_mode:
        options = ["--wait"] * given["wait"] + [f"--confirm={given['confirm']}"] * bool(given["confirm"])
        code, _, err = crm(["apply", *options, plan])
        if code != 0:
            module.fail_json(msg=err, rc=code, changed="committed: version" in err, **result)
    module.exit_json(changed=bool(objects), **result)


if __name__ == "__main__":
    main()
