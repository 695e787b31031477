"""A stream that is given up leaves nothing behind."""
from kit import status as st
from kit.cluster import device
from kit.host import until, within

from .case import case
from .owner import Owner, need


@case("own")
def cancel_running_receive(o: Owner) -> None:
    """The job of a `receive` that still runs is cancelled. The command ends, and its draft goes."""
    o.filled("src")
    o.snapshot("src")
    o.must("crm volume send src@s --to /tmp/stream")
    o.machines.spawn("alpha", """cd /tmp
        { head -c 6M stream; touch half; until [ -e go ]; do sleep 0.1; done; } |
          crm volume receive dst --pool main --node alpha --node beta >said 2>&1
        echo $? >code""")
    until("the first part", lambda: o.cluster.works("alpha", "test -e /tmp/half"))
    o.do(f"crm job cancel {st.last_job(o.status())}")
    o.must("sleep 3; touch /tmp/go")
    gone = within(30, lambda: o.cluster.works(
        "alpha", f"test -s /tmp/code && ! test -e {device('dst.receiving')}"))
    need(gone, f"the command or its device is left: {o.do('crm status --check').text}")
