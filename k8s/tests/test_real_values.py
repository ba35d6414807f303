"""Values as teams have them work on the cluster."""

from pathlib import Path

import pytest

import installations
from cluster import eventually
from cluster.certificates import Authority
from installations import Installation, Prepare
from load import Load
from release import Release


def each(*for_each_change: Prepare) -> pytest.MarkDecorator:
    """Runs a test for all installations, and for all but these at night only."""
    cases = [
        pytest.param(prepare, id=prepare.__name__, marks=[] if prepare in for_each_change else [pytest.mark.nightly])
        for prepare in installations.ALL
    ]
    return pytest.mark.parametrize("installation", cases, indirect=True)


@pytest.fixture
def installation(
    request: pytest.FixtureRequest, release: Release, authority: Authority, tmp_path: Path
) -> Installation:
    return request.param(release, authority, tmp_path)


@each(
    installations.s3_kms,
    installations.gcs_workload_identity,
    installations.parent,
    installations.tenants_tls,
    installations.tempo_1,
)
def test_installation(release: Release, installation: Installation) -> None:
    release.install(*installation.values_and_chart())
    with Load(release, installation.headers, installation.tls) as load:
        release.test()
        eventually("blocks are stored", installation.store.blocks)
        load.check()
    assert release.warnings() == []
