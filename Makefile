# Run "make help" to list the targets.

SHELL := /bin/bash
.DEFAULT_GOAL := help

VERSION ?= $(shell git describe --tags --always --dirty --abbrev=12 2>/dev/null || echo dev)
DATE := $(shell TZ=UTC git log -1 --date=format-local:%F --format=%cd 2>/dev/null)
LDFLAGS := -s -w -X main.version=$(VERSION) -X main.date=$(DATE)

CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/kinstall
GOLANGCI_VERSION := v2.15.0
GOLANGCI := $(CACHE)/tools/golangci-lint-$(GOLANGCI_VERSION)/golangci-lint
APIDIFF_VERSION := v0.0.0-20260410095643-746e56fc9e2f
APIDIFF := $(CACHE)/tools/apidiff-$(APIDIFF_VERSION)/apidiff
NFPM_VERSION := v2.48.0
NFPM := $(CACHE)/tools/nfpm-$(NFPM_VERSION)/nfpm

LAB_INVENTORY ?= inventories/lab.hcl

# COMPONENTS=official downloads the lab's components instead of building them.
ifdef COMPONENTS
export KINSTALL_COMPONENTS := $(COMPONENTS)
endif

# The lab, and the tests that run a host's scripts, need Linux.
LINUX := $(filter Linux,$(shell uname -s))

# .ci/go-toolchain installs Go if the machine has none.
GO := . .ci/go-toolchain && go

# All targets, and the lab's components, use these flags, so that each package is compiled once.
# Nothing reads the debug information, and the linter runs vet.
COMPILE := -trimpath -gcflags=all=-dwarf=false
export GOFLAGS := $(or $(GOFLAGS),$(shell go env GOFLAGS 2>/dev/null)) $(COMPILE) -vet=off
export CGO_ENABLED := 0
# The compiler, the linter and the tests then spend less time on garbage collection.
QUICK_GC := export GOGC=400 GOMEMLIMIT=6GiB

# The PATH of a user, and of root after "su", may lack these directories.
export PATH := $(PATH):/usr/sbin:/sbin

# needs-TARGET installs the programs that TARGET needs, or reports the tests that can't run.
# It is the first prerequisite, so that the report comes before anything is compiled.
.NOTPARALLEL:
needs-%:
	@grep -q '^$*: needs-$* ' Makefile || { echo '$@: "$*" is not a target that needs programs; see "make help"' >&2; exit 1; }
	@e2e/lab/install.sh $*

.PHONY: help
help: ## list the targets
	@grep -hE '^[a-z][a-z-]*:.*## ' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 20

.PHONY: build
build: ## build bin/kinstall and bin/lab
	$(QUICK_GC); $(GO) build -ldflags '$(LDFLAGS)' -o bin/ ./cmd/kinstall $(if $(LINUX),./cmd/lab)
	@# After "sudo make", the user must still be able to build.
	@if [ "$$(id -u)" = 0 ] && [ -n "$${SUDO_UID-}" ] && [ -n "$$(find . -prune -user "$$SUDO_UID")" ]; then chown -hR "$$SUDO_UID:$$SUDO_GID" bin; fi

DIST ?= dist
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
# Pin the toolchain and the flags, so that the build is reproducible.
PACKAGES_GO := GOTOOLCHAIN=go1.26.8 GOFLAGS='-buildvcs=false $(COMPILE)'

.PHONY: packages
packages: export SOURCE_DATE_EPOCH = $(shell git log -1 --format=%ct)
packages: export NFPM := $(NFPM)
packages: $(NFPM) ## build the archives, .deb and .rpm packages for PLATFORMS, and SHA256SUMS, in dist/
	rm -rf $(DIST)
	. .ci/go-toolchain && build() { env $(PACKAGES_GO) "$$@" go build -ldflags '$(LDFLAGS)' -o $(DIST)/build/$$platform/ ./cmd/kinstall; } && \
	platform=host && build && \
	for platform in $(PLATFORMS); do \
		build GOOS=$${platform%/*} GOARCH=$${platform#*/} && \
		packaging/package $(DIST)/build/host/kinstall $(DIST)/build/$$platform/kinstall $$platform $(VERSION) $(DIST) || exit 1; \
	done
	rm -r $(DIST)/build
	cd $(DIST) && LC_ALL=C && sha256sum * >SHA256SUMS

.PHONY: release
release: packages ## upload the packages to a draft release on GitHub: make release VERSION=TAG; requires gh
	gh release create --draft --verify-tag --notes-file CHANGELOG.md '$(VERSION)' $(DIST)/*

.PHONY: nfpm
nfpm: $(NFPM) # print the path of nfpm, for tests
	@echo $(NFPM)

$(NFPM):
	$(QUICK_GC); . .ci/go-toolchain && GOBIN=$(dir $@) go install github.com/goreleaser/nfpm/v2/cmd/nfpm@$(NFPM_VERSION)

.PHONY: lab
lab: needs-lab build ## boot four lab machines and install a cluster on them
	@# The first boot mostly waits for downloads, so the components are compiled meanwhile.
	. .ci/go-toolchain && bin/lab up -components $(LAB_INVENTORY)
	bin/lab exec -- bin/kinstall apply -yes $(LAB_INVENTORY)
	@bin/lab exec -- sh -c 'bin/kinstall kubeconfig -out "$$KINSTALL_VAR_lab/admin.conf" $(LAB_INVENTORY)'
	@echo; bin/lab kubectl get nodes -o wide
	@echo; echo 'Next steps:'; \
	echo '  bin/lab kubectl get pods -A                                list the pods'; \
	echo '  bin/lab exec -- bin/kinstall plan $(LAB_INVENTORY)       confirm that nothing needs to change'; \
	echo '  bin/lab ssh huashan                                        log in to a machine'; \
	echo '  bin/lab stop shaolin                                       simulate a power failure'; \
	echo '  make lab-down                                              remove the lab'

.PHONY: lab-down
lab-down: build ## remove the lab's machines, and keep the caches
	bin/lab down

# Runs go test, and reports the tests that are skipped without an accepted reason.
REPORT = $(GO) run ./cmd/internal/testreport $(if $(RECORD),-record $(RECORD) -target $@ -commit $(VERSION))
TEST = $(REPORT) --
# Tests often wait, so one more package runs than there are processors.
PARALLEL := -p $$(($$(getconf _NPROCESSORS_ONLN) + 1))
PROGRAMS := $(CURDIR)/bin/programs

# The packages that test and lint check.
PKG = $(if $(LINUX),./...,./plan/...)

.PHONY: test
test: ## run the tests that need only Go; installs nothing (PKG=./plan selects one package)
	@$(QUICK_GC) KINSTALL_TESTS= KINSTALL_E2E=; $(TEST) $(PARALLEL) $(PKG)

# GitHub's runners have no time for test-lab.
.PHONY: test-slow
test-slow: needs-test-slow ## run the part of test-lab that needs neither root nor the lab's components
	$(QUICK_GC) KINSTALL_TESTS=lab KINSTALL_E2E=; $(TEST) $(PARALLEL) -timeout 30m -skip TestMakePackages ./plan/... ./cmd/internal/review ./packaging

.PHONY: test-lab
test-lab: export KINSTALL_TESTS = lab
test-lab: needs-test-lab build ## also run the slow tests, those that need root or other programs, and every command on lab machines (45 minutes)
	@# If the components can't be built here, the tests that need them are skipped.
	@# The tests of provision take longest, so they start first. A cached result may predate a program's installation.
	if . .ci/go-toolchain && bin/lab components -programs '$(PROGRAMS)'; then \
		export KINSTALL_ETCD='$(PROGRAMS)/etcd' KINSTALL_KUBE_APISERVER='$(PROGRAMS)/kube-apiserver' KINSTALL_COREDNS='$(PROGRAMS)/coredns'; \
	fi; \
	$(QUICK_GC); \
	$(TEST) $(PARALLEL) -count 1 -timeout 45m ./provision $$(go list ./... | sed -e '/\/e2e$$/d' -e 's,^$(MODULE),.,')
	@# The end-to-end tests measure durations, so they run alone.
	$(E2E) -timeout 60m ./e2e

.PHONY: test-race
test-race: export CGO_ENABLED = 1
test-race: PKG = ./provision/... ./cmd/...
test-race: needs-test-race ## run the tests of "make test" for the executor and the command line with the race detector
	$(QUICK_GC) KINSTALL_TESTS= KINSTALL_E2E=; $(TEST) -race -timeout 45m $(PKG)

# Runs long tests. KINSTALL_TESTS enables those that "make test-lab" skips; see partOf in e2e.
E2E = $(REPORT) -v -- -timeout 180m -count 1

.PHONY: test-networks
test-networks: export KINSTALL_TESTS = networks
test-networks: needs-test-networks build ## test each pod network, network policies, and Docker without Kubernetes (80 minutes)
	$(E2E) -run '^(TestNetwork|TestDocker)' ./e2e

.PHONY: test-changes
test-changes: export KINSTALL_TESTS = changes
test-changes: needs-test-changes build ## test rolling updates, rollbacks, scaling of nodes and etcd, and upgrades (2 hours)
	$(TEST) -count 1 -timeout 90m -run '^(TestSimul|TestRolloutGuarantees|TestUpgradeInterrupted|TestKeyChangesKeepDataReadable)' ./plan ./plan/internal/upgrade ./plan/keyring ./plan/rollout -rapid.checks=500 -rapid.seed=$$(date +%s)
	$(E2E) -run '^Test(Changes.*|Members|Hosts|HostsAndVersions|Upgrade)$$' ./e2e

.PHONY: test-access
test-access: export KINSTALL_TESTS = access
test-access: needs-test-access build ## test CAs, registries, secrets, administrators, authentication, and key and certificate changes (20 minutes)
	$(E2E) -run '^Test(Authorities|Registries|RegistryLogins|ClusterSettings|Secrets|Joining|Authentication|Encryption)$$' ./e2e

.PHONY: test-operations
test-operations: export KINSTALL_TESTS = operations
test-operations: needs-test-operations build ## test outdated inventories, dangerous edits, etcd failures, status, restores, CA rotation and reset (2 hours)
	$(E2E) -run '^Test(Operations.*|Status|Restore|Rotate|Reset)$$' ./e2e

.PHONY: test-addons
test-addons: export KINSTALL_TESTS = addons
test-addons: needs-test-addons build ## test add-ons, custom steps, bundles and mirror hosts; requires micromamba (30 minutes)
	$(E2E) -run '^TestAddonsWithHelm' ./provision
	$(E2E) -run '^Test(Addons.*|ReadyAddons|Steps|Offline.*|LargeSite)$$' ./e2e

RECIPE_PROGRAMS := $(CACHE)/tools/conda-1

.PHONY: test-recipes
test-recipes: export KINSTALL_TESTS = recipes
test-recipes: needs-test-recipes ## test inventories with the real sops and OpenTofu; requires micromamba (2 minutes)
	[ -x '$(RECIPE_PROGRAMS)/bin/tofu' ] || micromamba create --yes --quiet --prefix '$(RECIPE_PROGRAMS)' --channel conda-forge go-sops=3.13.1 opentofu=1.11.5
	export PATH="$$PATH:$(RECIPE_PROGRAMS)/bin"; $(E2E) -run '^TestRecipe' ./cmd/kinstall

.PHONY: test-earlier
test-earlier: export KINSTALL_TESTS = earlier
test-earlier: needs-test-earlier build ## test taking over and upgrading clusters that earlier versions of kinstall installed (15 minutes)
	$(E2E) -run '^TestEarlierVersions' ./e2e

.PHONY: test-packages
test-packages: export KINSTALL_TESTS = packages
test-packages: needs-test-packages build ## install kinstall from its .deb and with go install, without a checkout, and create a cluster on Debian 13 (5 minutes)
	$(E2E) -run '^TestPackages$$' ./e2e

.PHONY: test-distributions
test-distributions: export KINSTALL_TESTS = distributions
test-distributions: needs-test-distributions build ## test a cluster on Debian 12, Debian 13, and imitations of Rocky Linux 9 and Ubuntu 26.04, and patching with dnf (20 minutes)
	$(E2E) -run '^(TestDistributions.*|TestDocumentedPrograms)$$' ./e2e

.PHONY: test-states
test-states: export KINSTALL_TESTS = states
test-states: needs-test-states build ## test preflight checks on previously used machines, and drift, faults and reverted hosts in a running cluster (80 minutes)
	$(E2E) -run '^TestState' ./e2e

.PHONY: test-availability
test-availability: export KINSTALL_TESTS = availability
test-availability: needs-test-availability build ## test load balancer changes, power failures, rolling reboots and the maintenance of workloads while clients send requests (85 minutes)
	$(E2E) -run '^TestAvailability' ./e2e

.PHONY: test-sick
test-sick: export KINSTALL_TESTS = sick
test-sick: needs-test-sick build ## test clusters in which one node has a hung disk, a frozen process or a partial network failure (30 minutes)
	$(E2E) -run '^TestSickNode' ./e2e

.PHONY: test-examples
test-examples: export KINSTALL_TESTS = examples
test-examples: needs-test-examples build ## apply each example inventory and the proposals of init, on fresh machines (50 minutes)
	$(E2E) -run '^TestExamples' ./e2e

.PHONY: test-vm
test-vm: export KINSTALL_TESTS = vm
test-vm: needs-test-vm build ## test on virtual machines: cgroup v2, AppArmor, SELinux, kernel modules, power cuts, Docker, arm64 and Vagrant (2 hours without KVM)
	$(E2E) -timeout 5h -run '^TestVM' ./e2e

.PHONY: test-newcomer
test-newcomer: export KINSTALL_TESTS = newcomer
test-newcomer: needs-test-newcomer build ## follow the README on a virtual machine that is set up like a contributor's computer (40 minutes without KVM)
	$(E2E) -run '^TestNewcomer$$' ./e2e

.PHONY: test-import
test-import: export KINSTALL_TESTS = import
test-import: needs-test-import build ## import clusters that kubeadm installed, then take over, grow, upgrade and roll them back (60 minutes)
	$(E2E) -run '^TestImport' ./e2e
	@# These tests need the kubeadm binaries that the tests above have built.
	$(E2E) ./cmd/internal/kubeadm/...

.PHONY: test-conformance
test-conformance: export KINSTALL_TESTS = conformance
test-conformance: needs-test-conformance build ## run the Kubernetes conformance tests on the inventory that init writes (65 minutes)
	$(E2E) -run '^TestConformance$$' ./e2e

# Runs the TARGETS with a record, and prints its summary. After a success, the next run starts over.
# The record tells the test commands of a target apart by their first package.
define RESUMABLE
exec $(MAKE) --keep-going RECORD=bin/$@.jsonl EXPECTED='$(TARGETS)' $(TARGETS) summary
mv bin/$@.jsonl bin/$@.passed.jsonl
endef

.PHONY: summary
summary:
	@$(REPORT) -expected '$(EXPECTED)'

.PHONY: test-all
test-all: TARGETS = $(addprefix test-,lab race networks changes access operations addons recipes earlier packages distributions states availability sick examples import faults)
test-all: needs-test-all build ## run test-faults and the tests above, except test-conformance and those of test-release; continues an unfinished run (13 hours)
	$(RESUMABLE)

.PHONY: test-release
test-release: TARGETS = test-vm test-newcomer
test-release: needs-test-release build ## run test-vm and test-newcomer; continues an unfinished run (3 hours without KVM)
	$(RESUMABLE)

.PHONY: test-faults
test-faults: export KINSTALL_TESTS = faults
test-faults: needs-test-faults ## inject a kill, disconnect, power failure, full disk or lost lock between any two script commands, then apply again; updates docs/concepts/reliability.md (30 minutes)
	export KINSTALL_FAULTS=all; $(E2E) -timeout 300m -parallel 8 -run '^(TestFaults|TestKilledWhileWritingBesideTheInventory|TestTwoAppliesAtOnce)$$' ./provision -update

FUZZTIME ?= 60s
# By default, Go minimizes each new input for up to a minute, and does not fuzz
# during that time. A target that finds many inputs would do nothing else.
FUZZMINIMIZE ?= 10x

.PHONY: test-fuzz
test-fuzz: needs-test-fuzz ## run each fuzz target for FUZZTIME (default: one minute)
	@. .ci/go-toolchain && for dir in $$(git grep -l '^func Fuzz' -- '*_test.go' | xargs -n 1 dirname | sort -u); do \
		for target in $$(sed -n 's/^func \(Fuzz[A-Za-z0-9]*\)(.*/\1/p' $$dir/*_test.go); do \
			echo "$$dir $$target"; \
			go test -run '^$$' -fuzz "^$$target$$" -fuzztime $(FUZZTIME) -fuzzminimizetime $(FUZZMINIMIZE) ./$$dir || exit 1; \
		done; \
	done

# The scripts get their variables from Go (SC2154), and write "name=" for an empty value (SC1007).
# The rendered scripts in plan/testdata use "test -ef", which POSIX has had since 2024 (SC3013).
# The probe's files share variables, so they are checked as one script. The tests named
# TestShellcheck* check the scripts that are Go strings.
SHELLCHECK := shellcheck --shell=sh --severity=warning --exclude=SC2154,SC1007,SC3013

.PHONY: lint
lint: needs-lint $(GOLANGCI) ## run golangci-lint and shellcheck
	$(QUICK_GC); . .ci/go-toolchain && $(GOLANGCI) run $(PKG)
	@if ! command -v shellcheck >/dev/null; then echo "shellcheck is not installed, so the shell scripts were not checked"; \
	else find cmd plan provision .ci/go-toolchain e2e/lab/install.sh e2e/pictures.sh ! -path 'provision/probe/sh/*' ! -name probe.sh \( -name '*.sh' -o -name go-toolchain \) -exec $(SHELLCHECK) {} + && \
		cat provision/probe/probe.sh provision/probe/sh/*.sh | $(SHELLCHECK) -; fi

$(GOLANGCI):
	$(QUICK_GC); . .ci/go-toolchain && GOBIN=$(dir $@) go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)

# The last commit whose exported Go names are promised.
PROMISED := 91c90e71
PROMISED_API := $(dir $(APIDIFF))$(PROMISED).export
MODULE := github.com/kinstall/kinstall

# apidiff reports a change of an aliased type, such as plan.Step, under the type's internal name.
# This command prints those names, such as model.Step. Internal types without an alias are not checked.
ALIASED := git grep -hE '^(type |[[:blank:]])[A-Z][[:alnum:]]* += [a-z]+\.[A-Z]' $(PROMISED) -- '*.go' ':!*_test.go' ':!*internal/*' | sed -E 's/[^=]*= ([[:alnum:].]+).*/\1/'

# Some constants contain versions, so their values may change.
.PHONY: compatibility
compatibility: $(PROMISED_API) ## check that the exported Go names of all importable packages still work
	. .ci/go-toolchain && changes=$$($(APIDIFF) -m -allow-internal -incompatible $(PROMISED_API) $(MODULE) 2>&1) || { echo "$$changes"; exit 1; }; \
	aliased=$$($(ALIASED) | sed 's/\./[.][(*]*/' | paste -sd '|' -); \
	! awk -v aliased="^- [^ ]*/($$aliased)[.:)]" 'NF && (!/^- (package )?[^ ]*\/internal\// || $$0 ~ aliased)' <<<"$$changes" | \
		grep -v -e '^- ./e2e/components.*: value changed' -e '\.FormatVersion: value changed'

$(PROMISED_API): | $(APIDIFF)
	$(QUICK_GC); . .ci/go-toolchain && dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && \
	git archive $(PROMISED) | tar -x -C "$$dir" && (cd "$$dir" && $(APIDIFF) -m -w api $(MODULE)) && mv "$$dir/api" $@

$(APIDIFF):
	$(QUICK_GC); . .ci/go-toolchain && GOBIN=$(dir $@) go install golang.org/x/exp/cmd/apidiff@$(APIDIFF_VERSION)

.PHONY: bench
bench: export KINSTALL_TESTS = bench
bench: needs-bench build ## measure a plan of 5,000 hosts, installation and failover times against kubeadm, a rolling update, adding a worker, an upgrade, and each pod network's throughput (90 minutes)
	$(GO) test -run '^$$' -bench 'Plan|Analysis' ./plan ./plan/internal/component ./plan/internal/workload
	$(E2E) -run '^TestBenchmark' ./provision/ssh
	$(E2E) -run '^TestBenchmark' ./e2e

.PHONY: pictures
pictures: needs-pictures build ## install a cluster in a lab, and update the README's pictures
	. .ci/go-toolchain && e2e/pictures.sh

.PHONY: minor
minor: ## prepare a new minor version: make minor KUBERNETES=1.38.0 ETCD=3.7.5
	$(GO) test -timeout 2h -count 1 -run '^TestFlags$$' ./e2e/components -update $(addprefix -kubernetes=,$(KUBERNETES)) $(addprefix -etcd=,$(ETCD))
	$(GO) test -count 1 -run '^TestAdditions$$' ./plan/internal/upgrade $(addprefix -kubernetes=,$(KUBERNETES))
	$(GO) test -run '^(TestReleasesAreComplete|TestRemovedFlags)$$' ./plan/inventory

.PHONY: outdated
outdated: export KINSTALL_TESTS = outdated
outdated: ## report the default versions that have a newer patch release
	$(GO) test -count 1 -run '^TestDefaultsAreCurrent$$' ./plan/inventory

.PHONY: clean
clean: ## remove bin/ and dist/
	rm -rf bin dist
