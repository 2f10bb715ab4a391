# Selvage. `make help` lists the targets.

MAKEFLAGS += --no-print-directory

# `make unit` builds without optimization, and so recompiles only the files that an edit affects.
CONFIG ?= $(if $(filter unit,$(MAKECMDGOALS)),debug,release)
# The compiler takes a twelfth less time with this allocator. What it makes is the same.
JEMALLOC = $(firstword $(shell ls /usr/lib/*/libjemalloc.so.2 2>/dev/null))
BUILD = $(if $(JEMALLOC),LD_PRELOAD=$(JEMALLOC) MALLOC_CONF=thp:always )swift build -c $(CONFIG) $(BUILD_FLAGS)
# Dependencies get no debug information. Package.swift gives our own targets line tables.
BUILD_FLAGS = $(if $(filter release,$(CONFIG)),-debug-info-format none)
BIN = .build/$(CONFIG)/selvage
# Set where the binary is there and must not be built: by CI, and where `sudo make install` doesn't find the compiler.
BUILT ?= $(if $(shell command -v swift),,$(wildcard $(BIN)))
PREFIX ?= /usr/local
STATIC = .build/static/selvage
MACHINE := $(shell uname -m)
FUZZER = $(firstword $(wildcard $(dir $(realpath $(shell command -v swift)))../lib/clang/*/lib/linux/libclang_rt.fuzzer_no_main-$(MACHINE).a) \
	$(wildcard $(dir $(realpath $(shell command -v swift)))../lib/clang/*/lib/$(MACHINE)-unknown-linux-gnu/libclang_rt.fuzzer_no_main.a))
LAB ?= cluster-examples/two-tenants.yaml

# Options of the test targets; CONTRIBUTING.md explains them.
ONLY ?=
ARGS ?=
DEPTH ?=
JOBS ?= auto
RERUN ?=
SHARD ?=
DATAPATH ?=
LEVELS ?= quick
REPORTS ?= $(wildcard $(patsubst %,.build/test-results/%/junit*.xml,all-levels test-system test))
# DATAPATH=kernel runs a suite or a lab in a guest with a complete kernel. The guest is slow, so SLOWNESS multiplies timeouts.
ifeq ($(DATAPATH),kernel)
GUEST = $(UML) -c -m 8G -t 86400 env SLOWNESS=4
UML = Tests/System/Kernel/uml
# The guest's CPU has no time left for Kubernetes' control plane.
kubernetes: UML = Tests/System/Kubernetes/outside.py Tests/System/Kernel/uml -n guest
GUEST_TARGETS = lab examples cluster hosts kubernetes parity upgrade
ifneq ($(filter-out $(GUEST_TARGETS),$(MAKECMDGOALS)),)
$(error DATAPATH=kernel works with these targets: $(GUEST_TARGETS))
endif
else ifneq ($(filter-out userspace,$(DATAPATH)),)
$(error DATAPATH=$(DATAPATH): use kernel or userspace)
endif
RESULTS = .build/test-results/$@$(if $(GUEST),-kernel)
# ONLY selects pytest cases, except where the cases are Swift's.
SELECTION = $(if $(filter unit races,$@),,$(if $(ONLY),-k '$(ONLY)'))
PYTEST = SELVAGE=$(BIN) SELVAGE_BUILD=.build/$(CONFIG) SELVAGE_RESULTS=$(RESULTS) SELVAGE_DEPTH=$(DEPTH) \
	$(GUEST) .ci/pytest Tests --verbose --numprocesses=$(JOBS) --dist=loadgroup --durations=10 \
	--junitxml=$(RESULTS)/junit$(RERUN:%=-%).xml $(RERUN:%=--rerun=%) $(SHARD:%=--shard=%) $(SELECTION) $(ARGS)
# A step that the last run didn't reach starts from its beginning.
RERUN_OF = RERUN=$(if $(wildcard .build/test-results/$1/progress.txt),$(RERUN))
KERNEL_CASES = test_half_closed or test_upcall_backlog or test_conntrack_dumps or test_mtu or test_domains or test_egress_ips
# Each suite is the pytest marker of the same name.
SUITES = lint unit sim compatibility cluster hosts examples docs console encryption mishaps package floors kernel kubernetes harness
LONG_SUITES = parity upgrade operation integrations platforms guests fuzz races

.PHONY: build help lab test test-system test-all new-seeds all-levels seeded durations tests $(SUITES) $(LONG_SUITES) faults budgets timing bench scale soak reference fuzzer deb static dist image test-image install uninstall clean need-root \
	kubernetes-programs container-roots conformance need-e2e
# Prerequisites are in order: first the check for root, then the packages, then the build.
.NOTPARALLEL:

build: setup-build   ## build the binary (CONFIG=debug for a debug one)
	@[ -e $(BIN) ] || echo 'The first build takes up to 20 minutes on two cores. Later builds compile only what has changed.'
	$(if $(BUILT),@true,$(BUILD) --product selvage)

help:                ## this list
	@sed -n 's/^\([a-z-]*\):[^#]*## /\1 /p' $(MAKEFILE_LIST) | awk '{ name = $$1; sub(/^ *[^ ]* /, ""); printf "  %-14s %s\n", name, $$0 }'

lab: build           ## start the two-tenants lab and check it (LAB=FILE for another)
	@$(if $(GUEST),true,$(BIN) lab down --lab $(basename $(notdir $(LAB)))) >/dev/null 2>&1 || true
	$(GUEST) $(BIN) lab up $(LAB)

test: setup-test tests                          ## lint, unit tests, short simulations, compatibility and a few labs; needs no root
	$(PYTEST) -m '$(LEVELS)'

test-system: need-root setup-test-system tests test-image  ## the rest of CI: clusters, labs, console, package, kernel datapath and Kubernetes
	$(PYTEST) -m system

test-all:            ## all tests at full depth with fixed seeds; RERUN=unfinished or RERUN=failed continues
	@.ci/steps "$(MAKE) all-levels" $(if $(filter x86_64,$(MACHINE)), \
		"$(MAKE) cluster DATAPATH=kernel DEPTH=full $(call RERUN_OF,cluster-kernel) ONLY='$(KERNEL_CASES)'" \
		"$(MAKE) parity DATAPATH=kernel $(call RERUN_OF,parity-kernel)")

new-seeds:           ## the tests with random input, at full depth with a new seed; may find known defects
	@seed=$${SELVAGE_SEED:-$$(date +%s)0000}; .ci/steps "$(MAKE) seeded SELVAGE_SEED=$$seed $(SHARD:%=SHARD=%)" \
		$(if $(filter x86_64,$(MACHINE)),"$(MAKE) parity DATAPATH=kernel SELVAGE_SEED=$$seed $(SHARD:%=SHARD=%)")

# The first steps of test-all and of new-seeds.
all-levels seeded: DEPTH = full
all-levels seeded: need-root setup-test-all tests test-image
	$(PYTEST) $(if $(filter seeded,$@),-m seeded)

durations:           ## update Tests/durations.txt from the last runs (REPORTS=FILES for other JUnit reports)
	PYTHONPATH=Tests/System python3 -B -m harness.durations $(REPORTS)

lint: setup-test                                ## formatting and static checks
unit: setup-test tests                          ## the Swift unit tests, in an incremental debug build (CONFIG=release as in CI)
sim: setup-test tests                           ## simulated clusters with faults, and planted bugs that they must find
compatibility: setup-test build                 ## the last release's interface, and the stored data of all releases
cluster: setup-test-system build                ## real nodes: bootstrap, failures, recovery, credentials, the systemd service
examples: setup-test-system build               ## labs with real clients
console: setup-test-system build                ## the web console in Chromium
encryption: setup-test-system build             ## encrypted tunnels, observed at the switch
docs: setup-test-system build                   ## the manual's links, example manifests and tutorials
hosts: setup-test-system build                  ## hosts with firewalls, VPNs, changing addresses and newer routing daemons
faults: mishaps                                 ## labs with seeded fault injection (FAULT_SEEDS="SEED...")
mishaps: setup-test-system build
package: need-root setup-test-system build      ## the Debian package in containers
budgets: floors                                 ## performance budgets: instructions per packet, and a node's memory
floors: setup-test-system tests
kernel: need-root setup-test-system tests       ## the kernel datapath in User-Mode Linux
kubernetes: need-root setup-test-system test-image  ## a real Kubernetes cluster of three nodes; needs micromamba or KUBE=DIR
harness: setup-test build                       ## the test harness itself
parity: need-root setup-test-system build       ## the same traffic through Selvage and through plain Linux (CASE=... replays one case)
upgrade: setup-test-system build                ## rolling upgrades from the last release under load, and their rollback
operation: need-root setup-operation build      ## day-two procedures from the manual, Prometheus, WireGuard, the API under large changes
integrations: need-root setup-integrations build  ## real podman, containerd, Docker, libvirt, LXD and OpenStack
platforms: need-root setup-platforms build      ## the static binary, the rpm, the container image, and arm64 in QEMU
guests: need-root setup-guests build            ## Debian hosts in QEMU
fuzz: setup-test                                ## fuzz every parser for FUZZ_SECONDS (60)
races: setup-test setup-build                   ## unit tests of Store, FlowState and Node under ThreadSanitizer

# The guest has no network, so it can't download anything itself.
ifdef GUEST
$(GUEST_TARGETS): need-root setup-complete-kernel
kubernetes: kubernetes-programs
hosts cluster: container-roots
endif
kubernetes-programs:
	@Tests/System/Kubernetes/programs >/dev/null
container-roots:
	@Tests/System/Integrations/root plain >/dev/null && Tests/System/Integrations/root trixie >/dev/null

unit races: export SELVAGE_FILTER = $(ONLY)
unit races fuzz: JOBS = 0
# Show the output of tests that passed, too: it has counts and figures.
unit sim floors operation timing: ARGS = -rA
parity: ARGS = -rfEx
$(SUITES):
	$(PYTEST) -m '$@$(if $(DEPTH),, and not long)'
$(LONG_SUITES):
	$(PYTEST) -m $@

timing: JOBS = 0
timing: need-root setup-test-system build       ## enforce the tight bounds on time, rate and loss; needs an idle computer
	SELVAGE_TIMING=strict $(PYTEST) -m 'timing$(if $(DEPTH),, and (operation or not long))'

bench: need-root setup-bench test-image         ## benchmark Selvage against other products (writes bench.json), then run scale and timing
	$(BUILD) --product selvage-bench
	python3 Tests/Bench/bench.py $(abspath $(BIN)) $(abspath .build/$(CONFIG)/selvage-bench)
	Tests/System/Console/run scale $(BIN) map
	$(MAKE) scale timing

scale: need-root setup-test-system build        ## measure full and busy clusters (ONLY="flows ports:250" for parts)
	python3 -B Tests/Bench/scale.py $(BIN) $(ONLY)

# Make would expand the dollar signs of a regular expression.
conformance: export SELVAGE_FOCUS := $(value FOCUS)
conformance: need-e2e need-root setup-test-system test-image  ## Kubernetes' own network tests on kubeadm (E2E=FILE IMAGES=ARCHIVE FAMILY=6 FOCUS=REGEX)
	Tests/System/Kubernetes/conformance.py $(BIN) "$$E2E" $(RESULTS) $(FAMILY:%=--family=%) $(IMAGES:%=--images=%) \
		$${SELVAGE_FOCUS:+"--focus=$$SELVAGE_FOCUS"}

MINUTES ?= 60
soak: need-root setup-soak build                ## soak test: an hour of churn that must not affect another tenant (MINUTES=N)
	/usr/bin/python3 -B Tests/Bench/soak.py $(BIN) $(MINUTES) $(RESULTS)

tests: setup-build   ## build the binary, the simulator and the unit tests
	@[ -n '$(BUILT)' ] || [ -e .build/$(CONFIG)/selvagePackageTests.xctest ] || \
		echo 'The first build of the tests takes 3 to 7 minutes on two cores, in addition to that of the binary.'
	$(if $(BUILT),@true,$(BUILD) --build-tests)

fuzzer: setup-build  ## build the fuzzer
	SELVAGE_FUZZER=$(FUZZER) swift build -c release --scratch-path .build-fuzz --product selvage-fuzz

reference:           ## regenerate the CLI, alarm, manifest and metrics references in docs/reference
	SELVAGE_WRITE_REFERENCE=1 $(MAKE) unit CONFIG=$(CONFIG) ONLY='ReferenceTests|ReportTests'
	Packaging/cli-reference $(BIN) >docs/reference/cli.md

deb: build           ## Debian packages of Selvage and of its Neutron driver, in .build/deb
	@.ci/setup deb
	@rm -f .build/deb/*.deb
	@Packaging/deb $(BIN) .build/deb

static: build        ## a static binary that runs on any Linux, in .build/static
	Packaging/link-static .build/$(CONFIG) $(STATIC) $(LIBRARIES:%=-L %)

dist: setup-dist static    ## the files of a release in .build/dist: tarball, rpm, debs, debug symbols, licenses and checksums
	@rm -rf .build/dist
	Packaging/dist $(BIN) $(STATIC) .build/dist

image: setup-image static  ## a container image, as the OCI archive .build/image/selvage.tar
	Packaging/image/build $(STATIC) .build/image/selvage.tar

# A test job of CI gets the image with the binary, and has no object files to link.
test-image: build
	$(if $(and $(BUILT),$(wildcard .build/image/selvage.tar)),@true,$(MAKE) image DATAPATH=)

install: build       ## install to PREFIX under DESTDIR, without restarting the service
	$(BIN) install --files-only --prefix '$(PREFIX)' --root '$(or $(DESTDIR),/)'
	strip --strip-debug '$(DESTDIR)$(PREFIX)/bin/selvage'

uninstall: build     ## remove the installed files, and keep the node's data
	$(BIN) uninstall --files-only --prefix '$(PREFIX)' --root '$(or $(DESTDIR),/)'

clean:               ## remove what was built
	swift package clean
	rm -rf .build .build-fuzz .build-races bench.json

need-root:
	@[ "$$(id -u)" = 0 ] || { echo 'These tests need root: sudo env "PATH=$$PATH" make $(MAKECMDGOALS)' >&2; exit 1; }

need-e2e:
	@[ -n "$$E2E" ] || { echo "Name Kubernetes' test program e2e.test: make conformance E2E=FILE. CONTRIBUTING.md has the details." >&2; exit 1; }
	@[ -f "$$E2E" ] && [ -x "$$E2E" ] || { echo "E2E=$$E2E isn't an executable file." >&2; exit 1; }

setup-%:
	@.ci/setup $*
