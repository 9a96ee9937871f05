"""The Android example under Robolectric, with a real station and the real dispatcher.

The cases are in `robolectric/`. Gradle runs them as the unit tests of a new project.
"""

import json
import shutil
import threading
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.integration.kotlin.android_example import new_project
from tests.integration.kotlin.office import Office
from tests.support import gradle

pytestmark = pytest.mark.long

CASES = Path(__file__).with_name("robolectric")
CLASSES = ("AppTest", "CourierTest")
API_LEVELS = 2
BACKEND = "http://127.0.0.1:8550"
TEST_SETTINGS = """
android.testOptions.unitTests {
    isIncludeAndroidResources = true
    all {
        it.systemProperty("office", providers.gradleProperty("office").get())
        it.maxHeapSize = "3g"
        it.jvmArgs("-XX:TieredStopAtLevel=1", "-XX:ReservedCodeCacheSize=240m", "--enable-native-access=ALL-UNNAMED")
        for (name in listOf("java.io", "java.lang", "jdk.internal.access")) {
            it.jvmArgs("--add-opens=java.base/$name=ALL-UNNAMED")
        }
        it.testLogging.exceptionFormat = org.gradle.api.tasks.testing.logging.TestExceptionFormat.FULL
    }
}

dependencies {
    testImplementation("junit:junit:4.13.2")
    testImplementation("org.robolectric:robolectric:4.19")
}
"""


class Controls:
    """The calls of Office.kt. Each takes words, and may return a list."""

    def __init__(self, office: Office) -> None:
        self.invite, self.assign, self.replies = office.invite, office.assign, office.replies.__getitem__
        self.cut, self.restore = office.group.cut, office.group.restore
        self._group, self._stranger = office.group, office.group.agent("stranger")

    def silence(self, name):
        [proxy] = self._group.links.select(name, "s1")
        proxy.drop_idle(0)  # the proxy forgets the open connections, as a NAT does
        proxy.drop_idle(None)

    def connections(self, name):
        return [
            sum(getattr(proxy, count) for (host, _), proxy in self._group.links.of_hosts.items() if host == name)
            for count in ("accepted", "connections")
        ]

    def revoke(self, name):
        self._group.admin.hosts.revoke(name)

    def forge(self, name):
        receipt = self._stranger.send(name, "forged", headers={"type": "job"})
        assert self._stranger.flush(60)
        return [receipt.state]


def serve(controls: Controls, stack: ExitStack) -> str:
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            name, *arguments = json.loads(self.rfile.read(int(self.headers["content-length"])))
            answer = json.dumps([str(each) for each in getattr(controls, name)(*arguments) or ()])
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(answer.encode())

    server = stack.enter_context(HTTPServer(("127.0.0.1", 0), Handler))
    threading.Thread(target=server.serve_forever).start()
    stack.callback(server.shutdown)
    return f"http://127.0.0.1:{server.server_port}"


def test_the_example_passes_under_robolectric(tmp_path):
    project = new_project(tmp_path / "example")
    shutil.copytree(CASES, project / "app/src/test/kotlin")
    with (project / "app/build.gradle.kts").open("a") as script:
        script.write(TEST_SETTINGS)
    with ExitStack() as stack:
        office = Office(stack)
        [source] = [file for file in project.rglob("*.kt") if BACKEND in file.read_text()]
        source.write_text(source.read_text().replace(BACKEND, office.url))
        selection = [f"--tests=roamcast.robolectric.{name}" for name in CLASSES]
        gradle.run(project, f"-Poffice={serve(Controls(office), stack)}", "testDebugUnitTest", *selection)
    for name in CLASSES:
        [report] = project.glob(f"app/build/test-results/*/*.{name}.xml")
        passed = [case for case in ElementTree.parse(report).iter("testcase") if len(case) == 0]
        assert len(passed) == API_LEVELS * (CASES / f"{name}.kt").read_text().count("@Test")
