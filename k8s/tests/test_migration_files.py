"""migrate.py gives the same values for a file in any form in which people have it, and names what it cannot read."""

import json
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest
import yaml

from chart import ROOT
from migration import files
from migration.convert import convert

TEXT = (ROOT / "k8s/tests/old-values-1.yaml").read_text()
VALUES = yaml.safe_load(TEXT)
NEW = convert(files.plain(VALUES, [10_000])).new.values
FIRST = {key: VALUES[key] for key in list(VALUES)[:9]} | {"ingester": {"replicas": 9}}
SECOND = {key: VALUES[key] for key in list(VALUES)[9:]}
NESTED = textwrap.indent(TEXT, "    ")
FORMS = {
    "Windows": b"\xef\xbb\xbf" + TEXT.replace("\n", "\r\n").encode(),
    "PowerShell": TEXT.encode("utf-16"),
    "helm get values": "USER-SUPPLIED VALUES:\n" + yaml.safe_dump(VALUES).replace(": 20000000\n", ": 2e+07\n"),
    "JSON": json.dumps(VALUES, indent="\t"),
    "documents": "---\n# nothing\n---\n" + yaml.safe_dump_all([FIRST, SECOND]) + "---\n",
    "parent chart": f"loki:\n  ingester: {{replicas: 1}}\ntempo-distributed:\n{NESTED}",
    "alias": yaml.safe_dump({"global": VALUES["global"], "tempo": {**VALUES, "global": None}}),
    "Flux": f"apiVersion: v1\nkind: Namespace\n---\napiVersion: v2\nkind: HelmRelease\nspec:\n  values:\n{NESTED}",
    "Argo CD": f"apiVersion: v1\nkind: Application\nspec:\n source:\n  helm:\n   values: |\n{NESTED}",
    "Argo CD with several sources": "apiVersion: v1\nkind: Application\nspec:\n sources:\n"
    " - {chart: tempo-vulture, helm: {values: 'ingester: {replicas: 1}'}}\n"
    f" - chart: tempo-distributed\n   helm:\n    valuesObject:\n{textwrap.indent(NESTED, ' ')}",
}


def run(*arguments: str | Path, given: str = "") -> subprocess.CompletedProcess[str]:
    command = [sys.executable, ROOT / "k8s/migrate.py", *arguments]
    return subprocess.run(command, input=given, capture_output=True, text=True)


def saved(folder: Path, content: str | bytes, name: str = "values.yaml") -> str:
    (folder / name).write_bytes(content if isinstance(content, bytes) else content.encode())
    return str(folder / name)


@pytest.mark.parametrize("form", FORMS)
def test_each_form_gives_the_same_values(form: str, tmp_path: Path) -> None:
    assert convert(files.read([saved(tmp_path, FORMS[form])])[0]).new.values == NEW


@pytest.mark.parametrize("encoding, place", [("cp1252", ", line 2"), ("utf-16-le", ""), ("utf-32", "")])
def test_another_encoding_is_named_and_not_guessed(encoding: str, place: str, tmp_path: Path) -> None:
    name = saved(tmp_path, ("a: 1\nb: Zürich\n" if place else TEXT).encode(encoding))
    with pytest.raises(files.Unreadable, match=f"values.yaml{place}: .* Save the file as UTF-8"):
        files.read([name])


def test_later_files_count_more(tmp_path: Path) -> None:
    first, second = saved(tmp_path, yaml.safe_dump(FIRST), "a"), saved(tmp_path, yaml.safe_dump(SECOND), "b")
    for done in (run(first, second), run("-f", first, "-f", second), run(first, "-", given=yaml.safe_dump(SECOND))):
        assert yaml.safe_load(done.stdout) == NEW, done.stderr


def test_a_repeated_key_is_named(tmp_path: Path) -> None:
    values, notes = files.read([saved(tmp_path, "a: &a {b: 1}\ningester: {replicas: 5}\ningester: {<<: *a, b: 2}")])
    assert values["ingester"] == {"b": 2}
    assert len(notes) == 1 and "line 3: `ingester` is there twice" in notes[0]


@pytest.mark.parametrize("between, said", [("", "is there twice"), ("---\n", "several YAML documents")])
def test_a_repetition_in_a_file_of_tempo_is_refused(between: str, said: str, tmp_path: Path) -> None:
    limits = "overrides: {shop: {block_retention: 2000h}}\n"
    repeated = saved(tmp_path, limits + between + limits.replace("2000h", "1h"), "repeated.yaml")
    config = saved(tmp_path, "overrides: {per_tenant_override_config: repeated.yaml}", "tempo.yaml")
    output = f"--output={tmp_path}/vivace"

    for arguments in ([repeated, output], [config, output], [f"--set-file=config={repeated}"]):
        done = run(*arguments)
        assert (done.returncode, done.stdout) == (1, "") and said in done.stderr


def test_a_file_without_values_does_not_show_the_variables_of_tempo(tmp_path: Path) -> None:
    config = saved(tmp_path, "---\ncompactor: {compaction: {block_retention: '${KEEP:-1h}'}}\n---\n")
    done = run(f"--set-file=config={config}")
    assert done.returncode == 3 and "does not set KEEP" in done.stderr


def test_a_section_that_is_not_found_is_asked_for() -> None:
    parent = "loki: {ingester: {replicas: 1}}\ntracing: {ingester: {replicas: 5}}"
    assert run("-", given=parent).stderr.endswith("--key loki or --key tracing\n")
    assert yaml.safe_load(run("-", "--key", "tracing", given=parent).stdout)["ingester"] == {"replicas": 5}


def test_the_status_page_of_tempo_is_read_as_it_is(tmp_path: Path) -> None:
    page = saved(tmp_path, "GET /status/config\n---\ntarget: all\ncompactor: {compaction: {block_retention: 99h}}\n")

    done = run(page, f"--output={tmp_path}/vivace")
    assert done.returncode == 0, done.stderr
    assert "99h" in (tmp_path / "vivace/vivace.env").read_text()

    assert yaml.safe_load(run(f"--set-file=config={page}").stdout)["retention"] == "99h"


SINGLE_BINARY_BUCKET = {"tempo": {"storage": {"trace": {"backend": "s3", "s3": {"bucket": "traces"}}}}}


@pytest.mark.parametrize(
    "parent",
    [
        {"tempo": SINGLE_BINARY_BUCKET | {"gateway": {"enabled": False}}},
        {"tempo": SINGLE_BINARY_BUCKET | {"minio": {"enabled": False}, "traces": {"otlp": {}}}},
        {"tempo": SINGLE_BINARY_BUCKET, "storage": {"className": "fast"}},
    ],
)
def test_the_place_of_the_bucket_outweighs_stray_keys(parent: dict[str, object]) -> None:
    new = yaml.safe_load(run("-", given=yaml.safe_dump(parent)).stdout)
    assert new["standalone"]["enabled"] and new["storage"]["url"] == "s3://vivace-traces"


def test_a_bucket_that_a_guess_leaves_unread_gives_exit_code_3() -> None:
    stages = {name: {"replicas": 2} for name in ("compactor", "distributor", "ingester", "querier")}
    given = yaml.safe_dump(SINGLE_BINARY_BUCKET | stages)

    guessed = run("-", given=given)
    assert guessed.returncode == 3 and "`tempo.storage.trace` was not read" in guessed.stderr

    assert run("-", "--from=tempo-distributed", given=given).returncode == 0


def test_files_of_tempo_that_are_not_in_the_values(tmp_path: Path) -> None:
    assert "--set-file config=tempo.yaml" in run("-", given="useExternalConfig: true").stderr
    config = saved(tmp_path, "compactor: {compaction: {block_retention: 99h}}", "tempo.yaml")
    limits = saved(tmp_path, "overrides: {7: {block_retention: 5h}}", "overrides.yaml")
    done = run("-", "--set-file", f"config={config}", f"--set-file=overrides={limits}", given="useExternalConfig: true")
    new = yaml.safe_load(done.stdout)
    assert new["retention"] == "99h" and new["per_tenant_overrides"]["7"]["compaction"] == {"block_retention": "5h"}
    assert "--set-file" not in done.stderr


@pytest.mark.parametrize(
    "flag, content, said",
    [
        ("--set-file=config=", "\n", "is empty"),
        ("--set-file=config=", "apiVersion: v1\ndata: {tempo.yaml: 'target: all'}\nkind: ConfigMap", "jsonpath"),
        ("--set-file=overrides=", json.dumps({"apiVersion": "v1", "kind": "Secret"}, indent=4), "jsonpath"),
        ("--values=", "apiVersion: v1\nkind: ConfigMap", "jsonpath"),
    ],
)
def test_a_file_that_was_saved_wrongly_is_refused(flag: str, content: str, said: str, tmp_path: Path) -> None:
    done = run(flag + saved(tmp_path, content))
    assert (done.returncode, done.stdout) == (1, "") and said in done.stderr


def release(metadata: str, values: str) -> str:
    return f"---\n{{apiVersion: v2, kind: HelmRelease, metadata: {{{metadata}}}, spec: {{values: {{{values}}}}}}}\n"


@pytest.mark.parametrize("other", ["name: grafana", "name: tempo, namespace: staging"])
def test_the_values_of_another_release_are_not_merged(other: str) -> None:
    tempo = release("name: tempo, namespace: tracing", "persistence: {size: 200Gi}")
    done = run("-", given=tempo + release(other, "persistence: {size: 1Gi}"))
    assert (done.returncode, done.stdout) == (1, "") and "a file of its own" in done.stderr


def test_a_patch_of_a_release_is_merged() -> None:
    tempo = release("name: tempo, namespace: tracing", "tempo: {retention: 500h}")
    done = run("-", given=tempo + release("name: tempo", "tempo: {retention: 900h}"))
    assert yaml.safe_load(done.stdout)["retention"] == "900h"


def application(*parameters: dict[str, object]) -> str:
    helm = {"values": "tempo: {retention: 24h, tag: 2.9.0}", "parameters": parameters}
    return json.dumps({"apiVersion": "v1", "kind": "Application", "spec": {"source": {"chart": "tempo", "helm": helm}}})


def test_the_parameters_of_argo_cd_take_precedence() -> None:
    given = application(
        {"name": "tempo.retention", "value": "2000h"},
        {"name": "tempo.multitenancyEnabled", "value": "true"},
        {"name": "podLabels.floor", "value": "2", "forceString": True},
    )
    done = run("-", given=given)
    new = yaml.safe_load(done.stdout)
    assert (done.returncode, new["retention"], new["multitenancyEnabled"]) == (0, "2000h", True)
    assert new["standalone"]["podLabels"] == {"floor": "2"}


@pytest.mark.parametrize("name, value", [("tempo.extraEnv[0].value", "hush"), ("tempo.retention", "$hush")])
def test_a_parameter_that_cannot_be_read_is_named(name: str, value: str) -> None:
    done = run("-", given=application({"name": name, "value": value}))
    assert done.returncode == 3 and name in done.stderr and "hush" not in done.stderr


def test_the_values_object_of_argo_cd_replaces_its_values() -> None:
    helm = {"values": "tempo: {retention: 1h}", "valuesObject": {"tempo": {"multitenancyEnabled": True}}}
    given = {"apiVersion": "v1", "kind": "Application", "spec": {"source": {"chart": "tempo", "helm": helm}}}
    done = run("-", "--tempo-version=2", given=json.dumps(given))
    new = yaml.safe_load(done.stdout)
    assert (done.returncode, new["retention"], new["multitenancyEnabled"]) == (0, "24h", True)
    assert "spec.source.helm.values in" in done.stderr


@pytest.mark.parametrize(
    "base, patch, retention",
    [
        ({"valuesObject": {"tempo": {"retention": "2000h"}}}, {"values": "tempo: {retention: 1h}"}, "2000h"),
        ({"values": "tempo: {retention: 1h}"}, {"valuesObject": {"replicas": 1}}, "24h"),
        ({"values": "tempo: {retention: 1h}"}, {"values": "replicas: 1"}, "24h"),
    ],
)
def test_a_patch_applies_before_the_values_are_read(base: files.Values, patch: files.Values, retention: str) -> None:
    sources = [{"chart": "tempo", "helm": base}, {"helm": patch}]
    given = [{"apiVersion": "v1", "kind": "Application", "spec": {"source": source}} for source in sources]
    done = run("-", "--tempo-version=2", given=yaml.safe_dump_all(given))
    assert (done.returncode, yaml.safe_load(done.stdout)["retention"]) == (0, retention)
    assert ("replaces all of the earlier one" in done.stderr) == (list(base) == list(patch))


def test_a_patch_counts_more_than_the_files_before_it() -> None:
    parts = [release("name: tempo", "tempo: {retention: 500h}"), "---\ntempo: {retention: 100h}\n"]
    done = run("-", given="".join(parts) + release("name: tempo", "tempo: {retention: 900h}"))
    assert yaml.safe_load(done.stdout)["retention"] == "900h"


def test_a_configuration_with_templates() -> None:
    config = """
    multitenancy_enabled: {{ .Values.multitenancyEnabled }}
    {{- /* Ours. */}}
    compactor:
      compaction:
        block_retention: {{ .Values.days }}
        compaction_cycle: {{ .Values.compactor.config.compaction.compaction_cycle }}
    distributor:
      receivers:
        {{- if and .Values.jaeger (not (eq .Values.mode "small")) }}
        jaeger: {protocols: {grpc: }}
        {{- else }}
        zipkin:
        {{- end }}
    storage:
      {{- toYaml .Values.storage | nindent 2 }}
    http_api_prefix: /{{ include "tempo.fullname" . }}
    {{- if semverCompare ">1" .Chart.Version }}
    shutdown_delay: 5s
    {{- end }}
    """
    move = convert({"config": textwrap.dedent(config), "days": "72h", "mode": "small", "jaeger": True, "traces": None})
    assert move.new.get("retention") == "72h" and move.new.get("traces") == {"zipkin": {"enabled": True}}
    assert "has a template" in next(leaf.why for leaf in move.old.leaves() if leaf.name() == "config.http_api_prefix")
    assert "depend on templates, and were not read: 19." in move.notes[0]


@pytest.mark.parametrize(
    "content, problem",
    [
        ("", "standard input is empty"),
        ("- a", "has no values"),
        ("a: b\n\tpassword: hush", "cannot be read: line 2"),
        ("a: &a [*a]", "a value contains itself"),
        ("a0: &a0 [x]\n" + "".join(f"a{n + 1}: &a{n + 1} [{f'*a{n}, ' * 9}]\n" for n in range(9)), "more than 2000000"),
        ("overrides: 'a: [hush'", "the text in `overrides` cannot be read"),
    ],
    ids=["empty", "list", "tab", "circle", "aliases", "text"],
)
def test_what_cannot_be_read_is_named(content: str, problem: str) -> None:
    done = run("-", given=content)
    assert (done.returncode, done.stdout) == (1, "")
    assert problem in done.stderr and "Traceback" not in done.stderr and "hush" not in done.stderr


def test_a_missing_file_is_named(tmp_path: Path) -> None:
    assert run(tmp_path / "none").stderr == f"{tmp_path}/none cannot be read: No such file or directory\n"
