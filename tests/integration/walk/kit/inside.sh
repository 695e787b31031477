#!/bin/bash
# inside.sh ARGUMENT..: runs cases.py in the virtual machine that guest.py has started.
set -euo pipefail
# This udev would open the devices of all machines, and activate their volume groups.
udevadm control --exit
TMPDIR=/out exec python3 -Bu /opt/walk/cases.py --exe /opt/crm "$@"
