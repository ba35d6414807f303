# The few commands that a person needs. `make` alone lists them.

# Where rustup puts cargo, for shells that have not heard of it yet.
export PATH := $(PATH):$(HOME)/.cargo/bin

.PHONY: help setup run demo test test-all frameworks nightly drill matrix zones scaling upgrades golden limits check chart cluster image package test-package chart-pages pages simulate fairness bench bench-stack bench-company bench-month bench-watch bench-tenants bench-search bench-beside bench-formats bench-merge bench-codecs bench-web web pictures

help: ## list these commands
	@sed -n 's/^\([a-z-]*\):.*## /\1	/p' $(MAKEFILE_LIST) | expand -t 19

setup: ## install the packages that building needs, where they are missing
	@scripts/setup.sh

run: ## all stages in one process, data in ./vivace-data
	@scripts/run.sh

demo: ## the same, with traces of a small shop coming in
	@scripts/run.sh demo

test: ## tests of the Rust code and the page, and the main job on Kafka and S3; needs no root
	@scripts/test.sh $(or $(LANES),basic)

test-all: ## also failures of Kafka and S3, browser, chart, cluster, containers and more; uses sudo. LANES="failures views" runs only these
	@scripts/test.sh $(or $(LANES),basic extended)

nightly: ## the tests that are too long for each change: browser, services, cluster, containers, packages, limits, scaling; as root
	scripts/nightly.sh

frameworks: ## record the applications of the conformance suite again; NAMES="fastapi mcp" records only these
	scripts/frameworks.sh $(NAMES)

drill: ## stop each stage and dependency while Prometheus watches, about 20 minutes: the table in bench/reports/drill.md
	scripts/drill.sh

matrix: ## the whole fault matrix, about 40 minutes: the table in bench/reports/fault-matrix.md
	scripts/matrix.sh

zones: ## all faults between three zones, in network namespaces, about 15 minutes: the table in bench/reports/zones.md
	scripts/zones.sh

scaling: ## ingesters come and go under load, some minutes: the table in bench/reports/scaling.md
	scripts/scaling.sh

upgrades: ## the previous version beside the current one under load, some minutes; PREVIOUS=v1.2.3 chooses another
	scripts/upgrades.sh

golden: setup ## keep what this release writes, for the tests of later ones (packaging/README.md)
	cargo build --locked
	scripts/golden.py $${CARGO_TARGET_DIR:-target}/debug/vivace

limits: ## each stage at the limits of its container under the heaviest loads, an hour or two, as root: bench/reports/limits.md, bench/reports/throughput.md
	scripts/limits.sh

check: ## format, spelling, dependencies, lints and documentation
	@scripts/check.sh

chart: setup ## tests of the Helm chart and of the migration alone, some minutes
	scripts/chart-tools.sh
	cargo build --locked
	.tools/chart/venv/bin/python -m pytest -q k8s/tests -m "not cluster"

cluster: setup ## tests of the Helm chart on a Kubernetes of their own, some minutes; as root
	cargo build --locked
	scripts/cluster.sh test

web: setup ## tests of the web page alone, some minutes
	cargo build --locked
	scripts/web.sh unit
	scripts/web.sh browser

pictures: setup ## take the pictures of the guides again
	cargo build --locked
	PICTURES=1 scripts/web.sh browser looks

image: setup ## the container image vivace:VERSION, made by podman, and its tests
	scripts/chart-tools.sh
	cargo build --release --locked --package vivace
	scripts/image.sh $${CARGO_TARGET_DIR:-target}/release/vivace
	.tools/chart/venv/bin/python -m pytest -q -c k8s/tests/pytest.ini compose/tests/test_image.py

package: setup ## archives and Debian packages for any Linux in target/packages; ARCHITECTURES=amd64 for one of the two
	packaging/package.sh $${ARCHITECTURES:-amd64 arm64}

test-package: ## install those for this machine's processor on a bare Debian, and try them
	scripts/test-packages.sh $${CARGO_TARGET_DIR:-target}/packages

chart-pages: ## write the README of the chart and the manifests for kustomize again
	scripts/chart-tools.sh
	.tools/chart/venv/bin/python k8s/pages.py

pages: setup ## write the pages of docs/ that are made from the code again
	VIVACE_TEST_WRITE_PAGES=1 cargo test --locked --package vivace --bin vivace pages

simulate: setup ## many seeds of the simulation, SEEDS=5000 by default
	SEEDS=$${SEEDS:-5000} cargo test --workspace --test simulation -- --nocapture what_was

fairness: setup ## what a tenant notices of one that sends and asks without pause, some minutes: docs/reference/performance.md
	cargo build --release --locked --package vivace --package vivace-bench --bins
	target/release/vivace-bench fairness

bench: setup ## what a whole server costs, from OTLP to blocks and lookups: docs/reference/performance.md
	cargo build --release --locked --package vivace --package vivace-bench --bins
	target/release/vivace-bench whole

bench-stack: setup ## ingest and queries with the stages apart, on Kafka and a delayed S3: docs/reference/performance.md
	cargo build --release --locked --package vivace --package vivace-bench --bins
	scripts/service-tools.sh
	target/release/vivace-bench stack $(if $(BASELINE),--binary previous=$(BASELINE)) --binary current=target/release/vivace $(OPTIONS)

bench-company: setup ## what the spans of 300 services cost to store and to look at: docs/reference/performance.md
	cargo build --release --locked --package vivace --package vivace-bench --bins
	scripts/service-tools.sh
	target/release/vivace-bench company $(if $(BASELINE),--binary previous=$(BASELINE)) --binary current=target/release/vivace $(OPTIONS)

bench-month: setup ## first answers over a whole day and a month, and what digests cost; it keeps about 15 GB: docs/reference/performance.md
	cargo build --release --locked --package vivace --package vivace-bench --bins
	scripts/service-tools.sh
	target/release/vivace-bench month $(if $(BASELINE),--baseline $(BASELINE)) $(OPTIONS)

bench-watch: setup ## what watching for incidents costs, about 16 minutes
	cargo build --release --locked --package vivace --package vivace-bench --bins
	target/release/vivace-bench watch

bench-tenants: setup ## what watching 200 small tenants costs, about 50 minutes: bench/reports/components.md
	cargo build --release --locked --package vivace --package vivace-bench --bins
	target/release/vivace-bench watch-tenants $(OPTIONS)

bench-search: setup ## what TraceQL queries take over blocks of three million spans: docs/reference/performance.md
	cargo build --release --locked --package vivace --package vivace-bench --bins
	target/release/vivace-bench search

bench-beside: setup ## Vivace beside those of Tempo 3, VictoriaTraces and Jaeger 2 that are on the PATH: docs/reference/performance.md
	cargo build --release --locked --package vivace --package vivace-bench --bins
	target/release/vivace-bench beside $(OPTIONS)

bench-formats: setup ## what a server costs for the same spans in OTLP and in each format of Zipkin and Jaeger: docs/reference/performance.md
	cargo build --release --locked --package vivace --package vivace-bench --bins
	target/release/vivace-bench formats $(OPTIONS)

bench-codecs: setup ## what our Parquet encoders and decoders save against the library's: bench/reports/components.md
	cargo build --release --locked --package vivace --package vivace-bench --bins
	target/release/vivace-bench merge --blocks 1 --rounds 1 >/dev/null
	target/release/vivace-bench codecs target/bench-merge/in/000000

bench-merge: setup ## what merging blocks costs
	cargo build --release --locked --package vivace-bench --bins
	target/release/vivace-bench merge $(OPTIONS)

bench-web: setup ## what opening traces of up to a million spans costs: docs/reference/performance.md
	cargo build --release --locked --package vivace
	BINARY="$$(realpath $${CARGO_TARGET_DIR:-target})/release/vivace" scripts/web.sh bench
