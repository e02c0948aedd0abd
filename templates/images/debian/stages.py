"""Runs the four stages of a boot for a cloud-init that starts anew for each, as before 24.3.

Loading cloud-init takes longer than all of its work. So it is loaded once here, and each stage is
a fork of this process, when its unit asks for it.
"""

import copy
import functools
import gc
import glob
import os
import sys

PIPES = "/run/cloud-init-stages"


def answer(code: int) -> None:
    with open(PIPES + "/answer", "w") as pipe:
        print(code, file=pipe)


def run(words: list[str]) -> int:
    sys.argv = ["cloud-init", *words]
    try:
        return main(sys.argv) or 0
    except BaseException:
        sys.excepthook(*sys.exc_info())
        return 1


gc.disable()  # loading makes no garbage
from cloudinit import safeyaml, util  # noqa: E402
from cloudinit.cmd.main import main  # noqa: E402

# Each stage parses the same texts many times.
parsed = functools.cache(safeyaml.load)
safeyaml.load = lambda text: copy.deepcopy(parsed(text))
for path in ["/etc/cloud/cloud.cfg", *glob.glob("/etc/cloud/cloud.cfg.d/*.cfg")]:
    util.read_conf(path)

gc.freeze()
gc.enable()
while True:
    with open(os.open(PIPES + "/order", os.O_RDWR)) as order:
        stage = order.readline().split()
    if "--mode=final" in stage:
        break
    if (child := os.fork()) == 0:
        os._exit(run(stage))
    answer(abs(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])))
# The last stage is this process itself: power_state waits for its end, and a shutdown stops it.
os.remove(PIPES + "/order")
answer(run(stage))
os._exit(0)
