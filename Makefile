# Selvage. `make help` lists what there is.

MAKEFLAGS += --no-print-directory

CONFIG ?= release
# The compiler takes a twelfth less time with this allocator. What it makes is the same.
JEMALLOC = $(firstword $(shell ls /usr/lib/*/libjemalloc.so.2 2>/dev/null))
BUILD = $(if $(JEMALLOC),LD_PRELOAD=$(JEMALLOC) MALLOC_CONF=thp:always )swift build -c $(CONFIG)
BIN = .build/$(CONFIG)/selvage
# Set where the binary is there and must not be built: by CI, and where `sudo make install` doesn't find the compiler.
BUILT ?= $(if $(shell command -v swift),,$(wildcard $(BIN)))
PREFIX ?= /usr/local
UNIT ?= Packaging/selvage.service.in
# The binary's other names and places, below PREFIX.
PLUGINS = bin/mm-ctl lib/cni/selvage libexec/netavark/selvage
FUZZ_SECONDS ?= 60
SEEDS ?= $(if $(DEPTH),20000,500)
FLOW_SEEDS ?= $(if $(DEPTH),1000,30)
# Other lives each time, so that runs add up; a failing one tells how it is lived again.
FROM := $(or $(FROM),$(shell date +%s)0000)
# Lives in which only an outdated flow, or a table that no longer tracks, saw a part of a handshake.
HANDSHAKES = 17984500700885 17984500701612
# `full`: what `make test-all` adds.
DEPTH ?=
WRITES ?= 2000
# Seeds of mishaps: three fixed ones, or at full depth new ones, enough for each kind to come alone, and one in which
# a node translates sources after a start without a leader.
MISHAPS ?= $(if $(DEPTH),17984381640005 $(shell seq $(FROM) $$(($(FROM) + 23))),2 5 17)
MACHINE := $(shell uname -m)
FUZZER = $(firstword $(wildcard $(dir $(realpath $(shell command -v swift)))../lib/clang/*/lib/linux/libclang_rt.fuzzer_no_main-$(MACHINE).a) \
	$(wildcard $(dir $(realpath $(shell command -v swift)))../lib/clang/*/lib/$(MACHINE)-unknown-linux-gnu/libclang_rt.fuzzer_no_main.a))
RELEASED = $(shell awk '/^[0-9]/ { print $$1 }' RELEASES)
LAB ?= cluster-examples/two-tenants.yaml

.PHONY: build help lab test test-all tests unit reference lint sim floors cluster cluster-life cluster-troubles console encryption mishaps package upgrade operation integrations deb examples kernel guests bench fuzz races install uninstall clean setup-build setup-test

build: setup-build   ## build the binary (CONFIG=debug for a debug one)
	$(if $(BUILT),@true,$(BUILD) --product selvage)

help:                ## this list
	@sed -n 's/^\([a-z]*\):[^#]*## /  \1: /p' $(MAKEFILE_LIST) | sed 's/: /\t/' | column -t -s "$$(printf '\t')"

lab: build           ## start the two-tenants lab and check it (LAB=FILE for another)
	@$(BIN) lab down --lab $(basename $(notdir $(LAB))) >/dev/null 2>&1 || true
	$(BIN) lab up $(LAB)

test: setup-build    ## everything that CI runs: lint, unit, sim, floors, cluster, examples, console, encryption, mishaps, package, kernel
	@.ci/test

test-all: setup-test  ## the same at full depth, and upgrades from all releases: before a release, and after deep changes
	$(MAKE) DEPTH=full lint build sim cluster examples console encryption mishaps package floors unit kernel guests upgrade operation integrations fuzz races

tests: setup-build
	$(if $(BUILT),@true,$(BUILD) --build-tests)

# By itself, `swift test` builds all again, with flags of its own. As root of a user namespace where we are not root anyway: the
# conformance suite makes network namespaces.
unit: tests          ## the unit tests; ONLY=NAME for some. While you work, CONFIG=debug is built again sooner
	$(if $(filter 0,$(shell id -u)),,unshare --user --map-root-user )$(if $(DEPTH),env SELVAGE_FRAME_SCENES=5000 SELVAGE_TOPOLOGIES=1000 SELVAGE_REQUESTS=100000 )swift test -c $(CONFIG) --skip-build$(if $(ONLY), --filter $(ONLY))

reference:           ## write the tables of docs/manifest.md and docs/counters.md from the declarations
	SELVAGE_WRITE_REFERENCE=1 $(MAKE) unit ONLY="ReferenceTests --filter ReportTests"

lint:                ## formatting and file rules; shellcheck, ruff and mypy for scripts
	@.ci/setup lint
	.ci/lint-scripts
	.ci/lint-layers
	swift format lint --strict --recursive --parallel --configuration .swift-format Package.swift Sources Tests
	@! find Sources Tests -name '*.swift' | xargs awk 'FNR == 1 && !/SPDX/ { print FILENAME ": its first line must name the license" }' | grep .
	@find Sources -name '*.swift' | xargs awk '/^ *(package|public) (final |indirect )?(struct|enum|class|protocol) / && above !~ /^ *\/\/\// \
		{ print FILENAME ":" FNR ": say above it what this type is for"; bad = 1 } !/^ *@/ { above = $$0 } END { exit bad }'

examples: build setup-test   ## every example in a lab, with real clients, as this user and as an unprivileged one
	$(if $(filter alone,$(PART)),@true,Tests/System/Lab/runner-test.sh $(abspath $(BIN)))
	Tests/System/Lab/run.sh $(abspath $(BIN)) $(or $(PART),all) $(DEPTH)

sim: setup-build     ## SEEDS (500) and FLOW_SEEDS (30) lives of simulated clusters from FROM on, and known bugs that must show
	$(BUILD) --product selvage-sim
	.build/$(CONFIG)/selvage-sim --from $(FROM) --seeds $(SEEDS)
	.build/$(CONFIG)/selvage-sim --mutants --seeds 20000 $(if $(DEPTH),--search)
	.build/$(CONFIG)/selvage-sim --flows --from $(FROM) --seeds $(FLOW_SEEDS)
	.build/$(CONFIG)/selvage-sim --flows --from $(FROM) --hosts 64 --seeds 2
	.build/$(CONFIG)/selvage-sim --flows --mutants --seeds 1000 $(if $(DEPTH),--search)
	.build/$(CONFIG)/selvage-sim --keys --from $(FROM) --seeds $(SEEDS)
	.build/$(CONFIG)/selvage-sim --keys --mutants --seeds 1000 $(if $(DEPTH),--search)
	.build/$(CONFIG)/selvage-sim --tracking --from $(FROM) --seeds $(if $(DEPTH),2000,$(FLOW_SEEDS))
	for seed in $(HANDSHAKES); do .build/$(CONFIG)/selvage-sim --tracking --from $$seed --seeds 1 || exit; done
	.build/$(CONFIG)/selvage-sim --tracking --mutants --seeds 100 $(if $(DEPTH),--search)
	.build/$(CONFIG)/selvage-sim --scale --hosts 100

floors: build setup-test     ## what a simulated packet costs, and a node's memory, against the committed figures
	$(if $(BUILT),@true,$(BUILD) --product selvage-sim)
	/usr/bin/python3 Tests/System/Floors/floors.py $(abspath $(BIN)) $(abspath .build/$(CONFIG)/selvage-sim)

cluster: build setup-test    ## real nodes; founding, failing, strangers, recovery, the service; WRITES (2000) while nodes are killed
	@$(MAKE) --jobs 2 --output-sync=line cluster-life cluster-troubles

# Both wait most of the time, so they run beside each other.
cluster-troubles:
	/usr/bin/python3 Tests/System/Cluster/clocks.py $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/disks.py $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/doctor.py $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/small.py $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/renumber.py $(abspath $(BIN)) $(DEPTH)
	/usr/bin/python3 Tests/System/Cluster/blocking.py $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/outside.py $(abspath $(BIN))
	$(if $(DEPTH),/usr/bin/python3 Tests/System/Cluster/outside.py $(abspath $(BIN)) crowd)
	/usr/bin/python3 Tests/System/Cluster/published.py $(abspath $(BIN))
	$(if $(DEPTH),ROUNDS=100 )/usr/bin/python3 Tests/System/Cluster/exits.py $(abspath $(BIN))

cluster-life:
	/usr/bin/python3 Tests/System/Cluster/life.py $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/clients.py $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/credentials.py $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/tenants.py $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/released.py $(abspath $(BIN))
	/usr/bin/python3 Tests/Compatibility/Surface/surface.py check $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/commands.py $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/manual.py $(abspath $(BIN))
	Tests/System/Cluster/service.sh $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/upgrade.py $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/kill.py $(abspath $(BIN)) --writes $(WRITES)

console: build setup-test    ## the console in Chromium, against a lab (PART=SCENE for one)
	Tests/System/Console/run console $(abspath $(BIN)) $(PART)

encryption: build setup-test ## encrypted tunnels of the userspace engine, watched at the switch (PART=SCENE for one)
	/usr/bin/python3 -B Tests/System/Encryption/encryption.py $(abspath $(BIN)) $(PART)
	$(if $(DEPTH),STEADY_SECONDS=120 /usr/bin/python3 -B Tests/System/Encryption/encryption.py $(abspath $(BIN)) sites)

mishaps: build setup-test    ## labs whose hosts, cables, clocks and disks fail by a seeded schedule (MISHAPS="SEED...")
	/usr/bin/python3 -B Tests/System/Mishaps/mishaps.py $(abspath $(BIN)) $(MISHAPS)

package: build setup-test    ## the Debian package in containers: install, plugins, purge
	/usr/bin/python3 Tests/System/Integrations/package.py $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Integrations/cloud_calls.py $(abspath $(BIN))

upgrade: build setup-test    ## hosts of each release, built from history, that are upgraded under load. The kernel's engine needs root
	Tests/System/Cluster/upgrades.sh $(abspath $(BIN)) $(RELEASED)

operation: build     ## a year of a cluster by the manual; Prometheus; WireGuard; the API under big changes. Needs root
	@.ci/setup operation
	/usr/bin/python3 Tests/System/Cluster/monitoring.py $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/wireguard.py $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/busy.py $(abspath $(BIN))
	/usr/bin/python3 Tests/System/Cluster/year.py $(abspath $(BIN)) "$$(Tests/System/Cluster/build-release)"

integrations: deb    ## real podman, containerd, Docker, libvirt, LXD and OpenStack (PART=NAME for one script of Tests/System/Integrations). Needs root
	@.ci/setup integrations
	lintian --allow-root .build/deb/*.deb
	for part in $(or $(PART),podman cri docker compose libvirt lxd openstack instances terraform together firstday); do /usr/bin/python3 Tests/System/Integrations/$$part.py $(abspath $(BIN)) || exit; done
	$(if $(PART),,for version in $(RELEASED); do old=$$(Tests/System/Cluster/build-release $$version) && \
		/usr/bin/python3 Tests/System/Integrations/together.py $(abspath $(BIN)) "$$old" || exit; done)

kernel: build setup-test tests   ## the kernel lane: openvswitch under User-Mode Linux
	@[ "$$(id -u)" = 0 ] || { echo "the kernel lane works on this machine's files and needs root: sudo make kernel"; exit 1; }
	SELVAGE=$(abspath $(BIN)) SELVAGE_TESTS=$(abspath .build/$(CONFIG)/selvagePackageTests.xctest) Tests/System/Kernel/run.sh $(DEPTH)

guests: build        ## real Debian hosts with Selvage as their service, in emulated machines (PART=traffic, doctor, neighbors, encryption, mishaps or tracking)
	@.ci/setup guests
	Tests/System/Guests/run.sh $(abspath $(BIN)) $(PART)
	$(if $(PART),,Tests/System/Guests/firmware.sh $(abspath $(BIN)))
	$(if $(PART),,for part in encryption mishaps tracking; do Tests/System/Guests/run.sh $(abspath $(BIN)) $$part || exit; done)

bench: build         ## figures against peers in the same run: a table, and bench.json
	@.ci/setup bench
	$(BUILD) --product selvage-bench
	python3 Tests/Bench/bench.py $(abspath $(BIN)) $(abspath .build/$(CONFIG)/selvage-bench)

fuzz: setup-build    ## any bytes into any parser, for FUZZ_SECONDS (60)
	SELVAGE_FUZZER=$(FUZZER) swift build -c release --scratch-path .build-fuzz --product selvage-fuzz
	mkdir -p .build-fuzz/corpus
	SWIFT_BACKTRACE=enable=no .build-fuzz/release/selvage-fuzz -max_total_time=$(FUZZ_SECONDS) -max_len=4096 \
		-artifact_prefix=.build-fuzz/ .build-fuzz/corpus Tests/Fuzz/Corpus

races: setup-build   ## the unit tests of Store, FlowState and Node under ThreadSanitizer; ONLY=NAME for others
	Tests/Unit/Races/run.sh .build-races '$(or $(ONLY),^(Store|FlowState|Node)Tests\.)'

deb: build           ## Debian packages of Selvage and of its Neutron driver, in .build/deb
	@.ci/setup deb
	@rm -f .build/deb/*.deb
	@Packaging/deb $(BIN) .build/deb

install: build       ## binary, plugins and completions under PREFIX, a systemd unit in /usr/lib/systemd/system, /etc/selvage; all below DESTDIR
	install -D -m 755 $(BIN) $(DESTDIR)$(PREFIX)/bin/selvage
	strip --strip-debug $(DESTDIR)$(PREFIX)/bin/selvage
	cd $(DESTDIR)$(PREFIX) && for link in $(PLUGINS); do install -d $${link%/*} && ln -sfr bin/selvage $$link || exit; done
	echo unix:///run/selvage.sock | install -D -m 644 /dev/stdin $(DESTDIR)/usr/lib/docker/plugins/selvage.spec
	install -d $(DESTDIR)$(PREFIX)/share/bash-completion/completions $(DESTDIR)$(PREFIX)/share/zsh/site-functions \
		$(DESTDIR)$(PREFIX)/share/fish/vendor_completions.d $(DESTDIR)/etc/selvage
	$(BIN) --generate-completion-script bash >$(DESTDIR)$(PREFIX)/share/bash-completion/completions/selvage
	$(BIN) --generate-completion-script zsh >$(DESTDIR)$(PREFIX)/share/zsh/site-functions/_selvage
	$(BIN) --generate-completion-script fish >$(DESTDIR)$(PREFIX)/share/fish/vendor_completions.d/selvage.fish
	sed 's|@PREFIX@|$(PREFIX)|' $(UNIT) | install -D -m 644 /dev/stdin $(DESTDIR)/usr/lib/systemd/system/selvage.service
	[ -e $(DESTDIR)/etc/selvage/node.env ] || install -m 644 Packaging/node.env $(DESTDIR)/etc/selvage/
	@echo "Next: selvage cluster init --address ADDRESS, or selvage cluster join; see docs/first-cluster.md"

uninstall:           ## remove what install made, except /etc/selvage; a node's files stay
	rm -f $(DESTDIR)/usr/lib/systemd/system/selvage.service $(DESTDIR)/usr/lib/docker/plugins/selvage.spec
	rm -f $(addprefix $(DESTDIR)$(PREFIX)/,bin/selvage $(PLUGINS) \
		share/bash-completion/completions/selvage share/zsh/site-functions/_selvage share/fish/vendor_completions.d/selvage.fish)

clean:               ## remove what was built
	swift package clean
	rm -rf .build .build-fuzz .build-races bench.json

setup-build:
	@.ci/setup build

setup-test:
	@.ci/setup test
