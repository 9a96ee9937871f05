"""`mss-station dev --api` and `--database`, with real child processes and PostgreSQL."""

from __future__ import annotations

import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import httpx
import psycopg
import pytest
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from examples.support.debian_packages import environment_for
from examples.support.ports import free_port
from roamcast.mh_agent import Agent, AgentEnded, generate_keys
from roamcast.mss_station import Admin
from roamcast.mss_station.cli import main
from tests.support.forking import ForkedProcess, run_forked
from tests.support.tools import find_tool
from tests.support.waiting import TIMEOUT_S, until

RUNNING = "The station is running; Ctrl-C stops it."
PROFILE = ("--profile", "open-signup")
COMMON = {"ROAMCAST_API", "ROAMCAST_TOKEN", "ROAMCAST_HOST_GROUP", "ROAMCAST_HOST_PREFIX", "ROAMCAST_RELAY"}
PRINT_ENVIRONMENT = "import json, os; print(json.dumps(dict(os.environ)))"


@dataclass
class Run:
    """A running command, with the files of its output."""

    process: ForkedProcess
    home: Path
    output: Path
    errors: Path

    def variables(self) -> dict[str, str]:
        script = 'set -a; . "$0"; exec "$1" -c "$2"'
        return variables_of(["sh", "-ec", script, self.home / "backend.env", sys.executable, PRINT_ENVIRONMENT])

    def parts(self) -> dict[str, int]:
        """Return the process ids of the children, by their command."""
        found = (re.match(r" *(\d+) +(\d+) .*dev_child (\w+)", line) for line in processes("pid=,ppid=,args="))
        return {each[3]: int(each[1]) for each in found if each and int(each[2]) == self.process.pid}

    def stop(self, number: int = signal.SIGINT) -> None:
        self.process.send_signal(number)
        assert self.process.wait(TIMEOUT_S) == 0 and not parts_in(self.home)


Start = Callable[..., Run]


@pytest.fixture
def home(tmp_path: Path) -> Path:
    return tmp_path / "ada's demo"


@pytest.fixture
def start(tmp_path: Path, home: Path) -> Iterator[Start]:
    """A function that runs the command, and waits until it reports that everything is ready."""
    with ExitStack() as stack:

        def start(*arguments: object, **variables: str) -> Run:
            command = ["mss-station", "dev", *map(str, [home, *arguments])]
            output, errors = tmp_path / "output", tmp_path / "errors"
            with output.open("w") as stdout, errors.open("w") as stderr:
                process = ForkedProcess(command, stdout=stdout, stderr=stderr, env={**os.environ, **variables})
            stack.callback(process.kill)
            until(lambda: output.read_text() or process.poll() is not None, "the instructions")
            assert output.read_text().startswith(RUNNING + "\n"), errors.read_text()
            return Run(process, home, output, errors)

        yield start


def processes(columns: str) -> list[str]:
    return subprocess.check_output([find_tool("ps"), "-Aww", "-o", columns], text=True).splitlines()


def parts_in(home: Path) -> list[str]:
    return [line for line in processes("args=") if "dev_child" in line and str(home) in line]


def variables_of(command: list[object]) -> dict[str, str]:
    printed = subprocess.check_output(list(map(str, command)), env={"PATH": os.environ["PATH"]}, text=True)
    return {name: value for name, value in json.loads(printed).items() if name.startswith("ROAMCAST_")}


def post(variables: dict[str, str], path: str, **fields: object) -> httpx.Response:
    headers = {"Authorization": f"Bearer {variables['ROAMCAST_TOKEN']}"}
    url = f"{variables['ROAMCAST_API']}/v1/{path}"
    return httpx.post(url, json=fields or None, headers=headers, timeout=TIMEOUT_S, trust_env=False)


def new_phone(variables: dict[str, str], file: Path) -> Agent:
    name = variables["ROAMCAST_HOST_PREFIX"] + file.stem
    keys = generate_keys()
    answer = post(variables, "hosts", name=name, public_key=keys.public, groups=[variables["ROAMCAST_HOST_GROUP"]])
    file.touch(0o600)
    file.write_text(answer.raise_for_status().json()["credential"])
    return Agent(file, secret_key=keys.secret, via="relay")


def query(url: str, text: str) -> list[tuple[object, ...]]:
    with psycopg.connect(url) as connection:
        return connection.execute(text).fetchall()


def refused(home: Path, *arguments: object, code: int = 3) -> str:
    """Run the command, which must fail without a trace of success, and return its errors."""
    done = run_forked("mss-station", "dev", home, *arguments)
    assert (done.returncode, done.stdout) == (code, ""), done.stderr
    assert "Traceback" not in done.stderr and not parts_in(home)
    return done.stderr


def test_a_phone_enrols_and_talks_to_the_database_until_ctrl_c(start, home, database, tmp_path):
    run = start(*PROFILE, "--database", ROAMCAST_DATABASE=database)
    assert query(database, "SELECT has_attached FROM roamcast.bridge")
    variables = run.variables()
    assert variables.keys() == COMMON | {"ROAMCAST_DATABASE", "ROAMCAST_SCHEMA"}
    assert variables["ROAMCAST_DATABASE"] == database and (home / "backend.env").stat().st_mode & 0o777 == 0o600
    with new_phone(variables, tmp_path / "1.toml") as phone:
        phone.send("backend", b"question")
        inbox = until(lambda: query(database, "SELECT sender, body FROM roamcast.inbox"), "the inbox row")
        assert inbox == [("phone-1", b"question")]
        query(database, "SELECT roamcast.send('phone-1', 'answer')")
        with phone.reader():
            assert phone.receive(TIMEOUT_S).body == b"answer"
    assert post(variables, "hosts/phone-1/revoke").is_success
    assert post(variables, "hosts/backend/revoke").status_code == 403

    shown = "\n".join([run.output.read_text(), *parts_in(home)])
    assert variables["ROAMCAST_API"] in shown and variables["ROAMCAST_RELAY"] in shown and len(parts_in(home)) == 2
    assert conninfo_to_dict(database)["password"] not in shown and variables["ROAMCAST_TOKEN"] not in shown
    os.killpg(run.process.pid, signal.SIGINT)
    assert run.process.wait(TIMEOUT_S) == 0 and not parts_in(home) and not run.errors.read_text()


def test_the_profile_and_the_variable_alone_add_nothing_but_a_hint(start, home):
    run = start(*PROFILE, "--enrol", "ada", ROAMCAST_DATABASE="postgresql://nobody@127.0.0.1:1/none")
    assert [host.name for host in Admin(home).hosts.list()] == ["ada"]  # a released script may enrol `backend` itself
    assert "--enrol backend" in run.errors.read_text() and not (home / "backend.env").exists()


@pytest.mark.long
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGKILL])
def test_a_signal_ends_all_parts_and_the_next_run_keeps_ports_and_token(start, home, database, number):
    run = start(*PROFILE, "--database", database)
    before = run.variables(), run.output.read_text()
    if number == signal.SIGKILL:
        run.process.send_signal(number)
        until(lambda: not parts_in(home), "the end of the parts")
    else:
        run.stop(number)
    (home / "backend.env").unlink()
    run = start("--database", database)
    assert (run.variables(), run.output.read_text()) == before and "profile" not in run.errors.read_text()


@pytest.mark.long
def test_a_signal_during_the_start_ends_all_parts(home, database):
    process = ForkedProcess(["mss-station", "dev", str(home), "--database", database])
    try:
        until(lambda: parts_in(home), "the first part")
        process.send_signal(signal.SIGINT)
        assert process.wait(TIMEOUT_S) == 0 and not parts_in(home)
    finally:
        process.kill()


@pytest.mark.long
@pytest.mark.parametrize(("command", "name"), [("api", "HTTP API"), ("bridge", "bridge")])
def test_the_death_of_a_part_is_named_and_stops_the_rest(start, home, database, command, name):
    run = start(*PROFILE, "--database", database)
    os.kill(run.parts()[command], signal.SIGKILL)
    assert run.process.wait(TIMEOUT_S) == 3 and not parts_in(home)
    assert f"mss-station: the {name} has ended by signal 9" in run.errors.read_text()


@pytest.mark.long
def test_the_printed_commands_work(start, database):
    run = start(*PROFILE, "--database", database, "--schema", "chat")
    steps = run.output.read_text().partition("Load the variables")[2].splitlines()
    script = "\n".join(line for line in steps if line.startswith("  ") and "POST" not in line)
    psql = find_tool("psql")
    path = os.pathsep.join([str(Path(psql).parent), str(Path(sys.executable).parent), os.defpath])
    printed = subprocess.check_output(["sh", "-ec", script], env={**environment_for(psql), "PATH": path}, text=True)
    assert "id | sender |" in printed
    assert until(lambda: query(database, "SELECT sender FROM chat.inbox"), "the inbox row") == [("ada",)]


@pytest.mark.long
def test_the_bridge_holds_a_flooding_phone_and_receives_its_topics(start, home, database, tmp_path):
    run = start(*PROFILE, "--database", database, "--topic", "news", "--subscribe", "news", "--log-level", "info")
    with new_phone(run.variables(), tmp_path / "1.toml") as phone:
        phone.broadcast("x", "news")
        until(lambda: query(database, "SELECT FROM roamcast.inbox WHERE topic = 'news'"), "the topic's row")
        Admin(home).settings.reset("sender-rate")
        for _ in range(1100):
            phone.send("backend", b"x")
        until(lambda: re.search(r"HTTP API: .*dev-hold", run.errors.read_text()), "a hold through the API")
        phone.close(0)


@pytest.mark.long
def test_a_plain_agent_and_the_bridge_take_turns_with_a_remedy(start, home, database, tmp_path):
    run = start("--api")
    variables = run.variables()
    assert variables.keys() == COMMON | {"ROAMCAST_CREDENTIAL"} and run.errors.read_text() == ""
    with Agent(variables["ROAMCAST_CREDENTIAL"]) as backend, new_phone(variables, tmp_path / "1.toml") as phone:
        phone.send("backend", b"hello")
        assert backend.receive(TIMEOUT_S).body == b"hello"
    run.stop()

    assert "start once with --take-over" in refused(home, "--database", database)
    assert run.variables() == variables
    start("--database", database, "--take-over").stop()
    run = start("--database", database)
    assert "ROAMCAST_CREDENTIAL" not in run.variables()
    assert run.variables()["ROAMCAST_TOKEN"] == variables["ROAMCAST_TOKEN"]
    run.stop()

    assert "must call rejoin()" in start("--api").errors.read_text()
    with Agent(variables["ROAMCAST_CREDENTIAL"]) as backend:
        with pytest.raises(AgentEnded, match="replaced"):
            while backend.receive(TIMEOUT_S):
                pass
        backend.rejoin()
        assert backend.send("backend", b"again").wait(TIMEOUT_S) == "stored"


@pytest.mark.long
def test_the_schema_of_another_host_is_refused_and_another_schema_works(start, home, database):
    start("--enrol", "ada").stop()
    assert run_forked("mss-station", "bridge", home / "ada.toml", "--database", database, "--migrate").returncode == 0
    errors = refused(home, *PROFILE, "--database", database)
    assert "the bridge has ended with exit code 3: the schema roamcast belongs to the host 'ada'" in errors
    assert "--schema" in errors and not (home / "backend.env").exists()
    assert start("--database", database, "--schema", "second").variables()["ROAMCAST_SCHEMA"] == "second"


@pytest.mark.long
def test_a_second_run_adds_hosts_and_leaves_the_backend_alone(start, home):
    run = start(*PROFILE, "--api")
    before = run.variables(), run.parts()
    second = run_forked("mss-station", "dev", home, "--api", "--enrol", "tokens", "backend.env", "api-port")
    assert second.returncode == 0 and "already running" in second.stdout and " listen " not in second.stdout
    assert (run.variables(), run.parts()) == before
    assert post(before[0], "hosts", name="phone-1", public_key=generate_keys().public, groups=["phones"]).is_success


@pytest.mark.long
def test_a_taken_port_is_reported_and_kept(start, home):
    port = free_port()
    run = start(*PROFILE, "--api", port)
    before = run.variables()
    assert before["ROAMCAST_API"] == f"http://127.0.0.1:{port}"
    run.stop()
    for name, remedy in (("ROAMCAST_API", "with --api PORT"), ("ROAMCAST_RELAY", "must enrol again")):
        taken = int(before[name].rpartition(":")[2])
        with socket.create_server(("127.0.0.1", taken)):
            errors = refused(home, "--api")
        assert str(taken) in errors and remedy in errors
    assert start("--api").variables() == before


@pytest.mark.long
def test_lines_that_the_user_added_to_the_token_file_stay(start, home, database):
    start(*PROFILE, "--api").stop()
    own = f"# mine\n{'a' * 32} admin"
    with (home / "tokens").open("a") as file:
        file.write(own)
    run = start("--database", database)
    assert own + "\n" in (home / "tokens").read_text()
    assert post(run.variables() | {"ROAMCAST_TOKEN": "a" * 32}, "hosts", name="office").is_success
    run.stop()
    with (home / "tokens").open("a") as file:
        file.write("short\n")
    assert "tokens, line 5" in refused(home, "--api", code=2)


@pytest.mark.long
@pytest.mark.parametrize("form", ["url", "odd url", "pairs", "odd pairs"])
def test_all_readers_of_the_variables_get_a_working_address(start, home, database, form):
    dotenv = pytest.importorskip("dotenv")
    name = "it's ${HOME} \\ `x` #1" if form.startswith("odd") else "$HOME#1"
    if form.endswith("url"):
        url = f"{database}?sslmode=disable&application_name={name.replace(' ', '%20')}"
    else:
        url = make_conninfo(database, application_name=name)
    variables = start(*PROFILE, "--database", url).variables()
    file = home / "backend.env"
    node = [find_tool("node"), f"--env-file={file}", "-p", "JSON.stringify(process.env)"]
    assert variables == variables_of(node) == dotenv.dotenv_values(file)
    assert query(variables["ROAMCAST_DATABASE"], "SHOW application_name") == [(name,)]


@pytest.mark.long
@pytest.mark.parametrize(
    ("fault", "cause"),
    [("port", "refused"), ("password", "authentication failed"), ("dbname", "does not exist")],
)
def test_an_unusable_database_creates_nothing(home, database, fault, cause):
    url = make_conninfo(database, **{fault: free_port() if fault == "port" else "mistaken-value"})
    errors = refused(home, "--database", url)
    assert cause in errors and "--database" in errors and conninfo_to_dict(url)["password"] not in errors
    assert not home.exists()


@pytest.mark.parametrize(
    ("name", "arguments", "cause"),
    [
        ("demo", ["--database"], "set ROAMCAST_DATABASE"),
        ("demo", ["--database", "postgresql://app:top@secret@127.0.0.1/app"], "address is invalid"),
        ("demo", ["--database", "host=127.0.0.1", "--schema", "A b"], "schema's name"),
        ("demo", ["--api", "--take-over"], "needs --database"),
        ("${demo}", ["--api"], "choose a directory without"),
    ],
)
def test_bad_options_create_nothing(tmp_path, capsys, monkeypatch, name, arguments, cause):
    monkeypatch.delenv("ROAMCAST_DATABASE", raising=False)
    assert main(["dev", str(tmp_path / name), *arguments]) == 2
    errors = capsys.readouterr().err
    assert cause in errors and "secret" not in errors and not list(tmp_path.iterdir())


@pytest.mark.long
@pytest.mark.parametrize(("module", "option"), [("fastapi", "--api"), ("psycopg", "--database=dbname=app")])
def test_a_missing_extra_is_named(home, module, option):
    program = f"import sys; sys.modules[{module!r}] = None; import roamcast.mss_station.cli.__main__"
    done = subprocess.run([sys.executable, "-c", program, "dev", home, option], capture_output=True, text=True)
    assert done.returncode == 3 and "'.[backend]'" in done.stderr and not home.exists()


def test_health_waits_until_the_directory_is_complete_and_the_api_answers(home: Path, tmp_path: Path) -> None:
    with (tmp_path / "output").open("w") as output:
        process = ForkedProcess(["mss-station", "dev", str(home), "--api"], stdout=output, stderr=output)
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("roamcast.mss_station.cli.status.LIVE_PAUSE_S", 0)  # which the API's start may fit into
            assert main(["health", str(home), "--wait", str(TIMEOUT_S)]) == 0
        assert (home / "backend.env").exists()
        run = Run(process, home, tmp_path / "output", tmp_path / "output")
        new_phone(run.variables(), tmp_path / "ada.toml").close(0)
        run.stop()
    finally:
        process.kill()
