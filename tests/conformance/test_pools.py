"""Programs that run their jobs concurrently, with default settings. One job hangs, and the program is killed."""

import subprocess
import threading

import pytest

from roamcast.mss_station.testing import LocalGroup
from tests.conformance.agents import launcher_of
from tests.conformance.scene import Scene, send_all, texts
from tests.support import jvm, kotlin
from tests.support.bundles import node_command
from tests.support.waiting import TIMEOUT_S
from tests.typescript import built

PROMISE_ALL = """
import { readFileSync } from "node:fs";
const [module, credential, directory] = process.argv.slice(1);
const { open } = await import(module);
const agent = await open(readFileSync(credential, "utf8"), { state: `${directory}/state` });

async function job(event) {
  if (event.text === "hangs") await new Promise(() => {});
  await event.ack();
  console.log(event.text);
}
for (;;) void Promise.all((await agent.receiveMany(100)).map(job));
"""


def pool_of(language):
    if language == "kotlin":
        return jvm.java(kotlin.built().tests, "roamcast.agent.PoolKt")
    return [*node_command(), "--input-type=module", "--eval", PROMISE_ALL, built() / "dist/node.js"]


@pytest.mark.parametrize("language", ["node", "kotlin"])
def test_only_the_unfinished_job_comes_again(language, tmp_path, tmp_path_factory):
    """There are more jobs than the station's window holds, so the hanging one must not hold back the others."""
    program, jobs = pool_of(language), texts("job", 0, 600)
    with (
        LocalGroup(1, relay=True) as group,
        launcher_of(language, tmp_path_factory) as launcher,
        Scene(group, launcher, tmp_path) as scene,
    ):
        peer, host = scene.peer("s1"), scene.enrolled()
        send_all(peer, host, [*jobs[:2], "hangs", *jobs[2:]])
        command = [*program, group.credential(host.name), host.state]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as pool:
            (watchdog := threading.Timer(TIMEOUT_S, pool.kill)).start()
            finished = [pool.stdout.readline().strip() for _ in jobs]
            pool.kill()
            watchdog.cancel()
        assert sorted(finished) == sorted(jobs)

        peer.send(host.name, "end")
        host.call("open", credential=host.credential, acknowledge="auto")
        assert host.bodies_through("end") == ["hangs", "end"]
        assert host.expect("message", body="hangs")["redelivered"]
