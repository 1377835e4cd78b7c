# make help lists what there is.

SHELL := /bin/bash
.DEFAULT_GOAL := help

VERSION ?= $(shell git describe --tags --always --dirty --abbrev=12 2>/dev/null || echo dev)
DATE := $(shell TZ=UTC git log -1 --date=format-local:%F --format=%cd 2>/dev/null)
LDFLAGS := -s -w -X main.version=$(VERSION) -X main.date=$(DATE)

CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/kinstall
GOLANGCI_VERSION := v2.15.0
GOLANGCI := $(CACHE)/tools/golangci-lint-$(GOLANGCI_VERSION)/golangci-lint
NFPM_VERSION := v2.48.0
NFPM := $(CACHE)/tools/nfpm-$(NFPM_VERSION)/nfpm

LAB_INVENTORY ?= inventories/lab.hcl

# Brings a Go command on a machine that has none.
GO := . .ci/go-toolchain && go

.PHONY: help
help: ## this list
	@grep -hE '^[a-z][a-z-]*:.*## ' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 18

.PHONY: build
build: ## bin/kinstall and bin/lab
	. .ci/go-toolchain && CGO_ENABLED=0 go build -trimpath -ldflags '$(LDFLAGS)' -o bin/ ./cmd/kinstall ./cmd/lab

DIST ?= dist
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
# Another Go, or other flags from the environment, would build other bytes.
PACKAGES_GO := GOTOOLCHAIN=go1.26.8 GOFLAGS='-buildvcs=false -trimpath' CGO_ENABLED=0

.PHONY: packages
packages: export SOURCE_DATE_EPOCH = $(shell git log -1 --format=%ct)
packages: export NFPM := $(NFPM)
packages: $(NFPM) ## dist/: archives, .deb and .rpm of kinstall, for PLATFORMS, and SHA256SUMS
	rm -rf $(DIST)
	. .ci/go-toolchain && build() { env $(PACKAGES_GO) "$$@" go build -ldflags '$(LDFLAGS)' -o $(DIST)/build/$$platform/ ./cmd/kinstall; } && \
	platform=host && build && \
	for platform in $(PLATFORMS); do \
		build GOOS=$${platform%/*} GOARCH=$${platform#*/} && \
		packaging/package $(DIST)/build/host/kinstall $(DIST)/build/$$platform/kinstall $$platform $(VERSION) $(DIST) || exit 1; \
	done
	rm -r $(DIST)/build
	cd $(DIST) && LC_ALL=C && sha256sum * >SHA256SUMS

.PHONY: nfpm
nfpm: $(NFPM) # where it is, for tests
	@echo $(NFPM)

$(NFPM):
	. .ci/go-toolchain && GOBIN=$(dir $@) go install github.com/goreleaser/nfpm/v2/cmd/nfpm@$(NFPM_VERSION)

.PHONY: lab
lab: build ## four real machines with a real cluster, from nothing
	. .ci/go-toolchain && bin/lab components
	bin/lab up $(LAB_INVENTORY)
	bin/lab exec -- bin/kinstall apply -yes $(LAB_INVENTORY)
	@bin/lab exec -- sh -c 'bin/kinstall kubeconfig -out "$$KINSTALL_VAR_lab/admin.conf" $(LAB_INVENTORY)'
	@echo; bin/lab kubectl get nodes -o wide
	@echo; echo 'Go on:'; \
	echo '  bin/lab kubectl get pods -A                                the cluster'; \
	echo '  bin/lab exec -- bin/kinstall plan $(LAB_INVENTORY)       nothing to change'; \
	echo '  bin/lab ssh huashan                                        a machine'; \
	echo '  bin/lab stop shaolin                                       a power cut'; \
	echo '  make lab-down                                              remove it all'

.PHONY: lab-down
lab-down: build ## remove the lab's machines (the caches stay)
	bin/lab down

.PHONY: test
test: build ## unit and integration tests, and one cluster from bare machines through its life (30 minutes)
	$(GO) test -timeout 30m $$(go list ./... | grep -v '/e2e$$')
	KINSTALL_TESTS=addons; export KINSTALL_TESTS; $(GO) test -timeout 60m -count 1 -run '^TestAddonsWithAPIServer$$' ./provision
	@# On their own: they say how long things take.
	$(GO) test -timeout 60m -count 1 -v ./e2e

# For the parts of the end-to-end tests that make test leaves out (partOf in e2e).
E2E := $(GO) test -timeout 180m -count 1 -v

.PHONY: test-networks
test-networks: export KINSTALL_TESTS = networks
test-networks: build ## every pod network, network policies, and hosts with Docker alone (70 minutes)
	$(E2E) -run '^(TestNetwork|TestDocker)' ./e2e

.PHONY: test-changes
test-changes: export KINSTALL_TESTS = changes
test-changes: build ## changes that go well, and wrong, on a living cluster; members, hosts and versions that come and go (50 minutes)
	$(GO) test -count 1 -timeout 40m -run '^(TestSimul|TestPromises|TestUpgradeInterrupted|TestKeysAreNeverMissed)' ./plan ./plan/keyring ./plan/rollout -rapid.checks=500 -rapid.seed=$$(date +%s)
	$(E2E) -run '^Test(Changes.*|Members|Hosts|Upgrade)$$' ./e2e

.PHONY: test-access
test-access: export KINSTALL_TESTS = access
test-access: build ## authorities, registries, secrets, who is let in, keys and certificates that change (40 minutes)
	$(E2E) -run '^Test(Authorities|Registries|Secrets|Joining|Authentication|Encryption)$$' ./e2e

.PHONY: test-operations
test-operations: export KINSTALL_TESTS = operations
test-operations: build ## teams, lost keys, dangerous edits, etcd failures, status, restores, CA rotation and reset (2 hours)
	$(E2E) -run '^Test(Operations.*|Status|Restore|Rotate|Reset)$$' ./e2e

.PHONY: test-addons
test-addons: export KINSTALL_TESTS = addons
test-addons: build ## add-ons, the user's own steps, bundles and mirror hosts; needs micromamba (40 minutes)
	$(E2E) -run '^TestAddons' ./provision
	$(E2E) -run '^Test(Addons.*|ReadyAddons|Steps|Offline.*|LargeSite)$$' ./e2e

.PHONY: test-earlier
test-earlier: export KINSTALL_TESTS = earlier
test-earlier: build ## clusters that earlier versions have installed are taken over (10 minutes)
	$(E2E) -run '^TestEarlierVersions$$' ./e2e

.PHONY: test-packages
test-packages: export KINSTALL_TESTS = packages
test-packages: build ## kinstall from its .deb and by go install, where no checkout is, and a cluster on Debian 13 with it (5 minutes)
	$(E2E) -run '^TestPackages$$' ./e2e

.PHONY: test-distributions
test-distributions: export KINSTALL_TESTS = distributions
test-distributions: build ## a cluster on Debian 12 and 13 and machines like Rocky Linux 9 and Ubuntu 26.04 (20 minutes)
	$(E2E) -run '^TestDistributions$$' ./e2e

.PHONY: test-states
test-states: export KINSTALL_TESTS = states
test-states: build ## machines that had a life before, and what is done to a living cluster behind kinstall's back (60 minutes)
	$(E2E) -run '^TestState' ./e2e

.PHONY: test-availability
test-availability: export KINSTALL_TESTS = availability
test-availability: build ## load balancers follow each other, and masters lose their power, while clients ask (20 minutes)
	$(E2E) -run '^TestAvailability' ./e2e

.PHONY: test-examples
test-examples: export KINSTALL_TESTS = examples
test-examples: build ## every example inventory on machines of its own, applied twice (50 minutes)
	$(E2E) -run '^TestExamples$$' ./e2e

.PHONY: test-all
test-all: test test-networks test-changes test-access test-operations test-addons test-earlier test-packages test-distributions test-states test-availability test-examples test-faults ## all of these (7 hours)

.PHONY: test-faults
test-faults: ## applies are killed, cut off, without power, disk or lock between any two commands of their scripts, and begun again; the figures go to docs/concepts/reliability.md (30 minutes)
	. .ci/go-toolchain && KINSTALL_FAULTS=all go test -timeout 300m -parallel 8 -count 1 -v -run '^(TestFaults|TestKilledWhileWritingBesideTheInventory|TestTwoAppliesAtOnce)$$' ./provision -update

# Tests that take seconds each: simulations, faults, hostile input, timeouts, the browser.
SLOW_TESTS := Simul Promises UpgradeInterrupted UpgradeEdges UpgradeProblems PhasesOfChanges CompileIs CompileGrows \
	Faults KilledWhile TwoApplies ManyWorkers Hostile HundredHostile DiagnosticsAreBounded \
	WaitingInVain WaitingEnds NotLocked ProgramHangs StepHasADeadline FenceKeeps OpenSSH Page \
	MirrorHosts LongRevertible UndoneUnit HostThatIsCutOff CrashBeforeConfirming ConnectionLost RevertibleStepThatArrives

# The packages that test-short and lint look at.
PKG = ./...

.PHONY: test-short
test-short: lint ## the linter, and the quick tests that need no lab (PKG=./plan for one package)
	$(GO) test -short -skip "^Test($$(echo $(SLOW_TESTS) | tr ' ' '|'))" $(PKG)

FUZZTIME ?= 60s
# Go spends up to a minute on making each new input smaller, and counts no
# execution meanwhile: a target that finds many would do nothing else.
FUZZMINIMIZE ?= 10x

.PHONY: test-fuzz
test-fuzz: ## each fuzz target for a minute (FUZZTIME)
	@. .ci/go-toolchain && for dir in $$(git grep -l '^func Fuzz' -- '*_test.go' | xargs -n 1 dirname | sort -u); do \
		for target in $$(sed -n 's/^func \(Fuzz[A-Za-z0-9]*\)(.*/\1/p' $$dir/*_test.go); do \
			echo "$$dir $$target"; \
			go test -run '^$$' -fuzz "^$$target$$" -fuzztime $(FUZZTIME) -fuzzminimizetime $(FUZZMINIMIZE) ./$$dir || exit 1; \
		done; \
	done

.PHONY: lint
lint: $(GOLANGCI) ## golangci-lint, strict and short
	. .ci/go-toolchain && $(GOLANGCI) run $(PKG)

$(GOLANGCI):
	. .ci/go-toolchain && GOBIN=$(dir $@) go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)

.PHONY: bench
bench: export KINSTALL_TESTS = bench
bench: build ## a plan of 5,000 hosts; seconds to a cluster beside kubeadm's, a rolling change, one worker more, an upgrade, and what each network carries (45 minutes)
	$(GO) test -run '^$$' -bench Plan ./plan
	$(E2E) -run '^TestBenchmark' ./e2e

.PHONY: clean
clean: ## remove bin/ and dist/
	rm -rf bin dist
