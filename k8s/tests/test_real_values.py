"""Values as teams have them work on the cluster: installed, upgraded from the previous chart, and rolled back.

Both charts run today's binary; `make upgrades` runs the previous one beside it.
"""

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


@each(installations.s3_kms, installations.gcs_workload_identity, installations.parent, installations.tempo_1)
def test_installation(release: Release, installation: Installation) -> None:
    release.install(*installation.current())
    with Load(release, installation.headers, installation.tls) as load:
        release.test()
        eventually("blocks are stored", installation.store.blocks)
        load.check()
    assert release.warnings() == []


@each(installations.tenants_tls)
def test_upgrade_from_the_previous_chart_and_rollback(release: Release, installation: Installation) -> None:
    release.install(*installation.before())
    with Load(release, installation.headers, installation.tls) as load:
        load.check()
        release.upgrade(*installation.current())
        release.test()
        load.check()
        release.roll_back()
        eventually("blocks are stored", installation.store.blocks)
        load.check()
    assert release.warnings() == []
