# The test targets of the Makefile; docs/develop/testing.md explains them.

# What `go test` would vet again, `make check` vets.
TEST := test $(QUICK) -vet=off
STATICCHECK := $(GO) tool -modfile=internal/tree/tools.mod staticcheck
APIDIFF := $(GO) tool -modfile=internal/tree/tools.mod apidiff
PUBLIC := cluster cluster/api cluster/client cluster/config ssntp ssntp/certs workloads ccloudvm/{qemu,image,seed,guest}
EXPORT = internal/released/testdata/packages/$${package//\//-}.export github.com/ciaocloud/ciao/$$package

.PHONY: check
check: ## Look for faults without running: gofmt, vet, staticcheck, linters of scripts, import rules, stale generated text
	@unformatted=$$(gofmt -l $$(git ls-files --cached --others --exclude-standard '*.go')); \
	if [ -n "$$unformatted" ]; then echo "run gofmt -w on:" $$unformatted; exit 1; fi
	@$(GO) mod verify >/dev/null && $(GO) mod tidy -diff
	@$(GO) vet $(QUICK) -tags browser ./...
	@for target in darwin/arm64 windows/amd64 linux/arm64; do $(BUILD_CLIENT) -o /dev/null ./cluster/cmd/ciao; done
	@$(STATICCHECK) -tags browser ./...
	@{ hash shellcheck perl mypy tsc && { hash pyflakes3 || hash pyflakes; }; } 2>/dev/null || $(GO) run ./singlevm/cmd/singlevm install --linters
	@internal/tree/lint-scripts
	@$(GO) tool -modfile=.ci/tools.mod actionlint .github/workflows/*.yml
	@$(GO) $(TEST) -count=1 -timeout 30m ./internal/tree
	@lost=$$(for package in $(PUBLIC); do \
	  $(APIDIFF) -incompatible $(EXPORT); done); \
	if [ -n "$$lost" ]; then echo "users of the public packages would have to change their code:"; echo "$$lost"; exit 1; fi

.PHONY: record-release
record-release: ## Add the commands, routes and Go names of this commit to what must keep working
	@$(GO) $(TEST) -count=1 -run '^Test(API|Commands)$$' ./internal/released -record
	@for package in $(PUBLIC); do $(APIDIFF) -w $(EXPORT); done

# make would postpone a lane until its prerequisites are made, so they are made first, and the lanes start in the given order.
# OMIT names lanes to leave out.
PREPARED = --no-print-directory -o build -o bin/testmachine -o test-images -o test-rclone -o chromium -o firefox $(addprefix -o ,$(OMIT))
# For a lane that mostly waits, beside one that mostly computes.
SIDE_BY_SIDE = $(PREPARED) -j2

# Tests have their own Docker Engines, so the machine's is not started.
.PHONY: test-deps
test-deps: build
	@bin/singlevm install --tests --no-start

.PHONY: test
test: test-deps build bin/testmachine test-images ## Prove the main things in a few minutes; your Docker Engine and clusters are left alone
	@$(MAKE) $(SIDE_BY_SIDE) test-code test-cluster EXCEPT='$(LARGE)'
	@printf '%s\n' '' \
	  'Proven: the control plane and the other $(if $(LARGE),small )packages; and a real cluster, in which containers, processes and' \
	  'virtual machines of two tenants worked and nobody reached what is not theirs, and which left nothing behind.' \
	  'Before you push, run `.ci/run`: all packages, the linters, the race detector, the browser, an edge and part of the acceptance suite.' \
	  '`make test-all` also has the release gate, killed daemons, chaos, full disks, development VMs, Ceph and fuzzing.'

# test-acceptance and test-edge mostly wait, so a third lane fits.
.PHONY: test-push
test-push: test-deps build bin/testmachine test-images chromium ## Run what CI adds to `make test`
	@$(MAKE) $(PREPARED) -j3 test-race test-acceptance check test-browser test-edge

# In this order, test-race-rest computes while test-compose-long and test-machine wait, and short targets come last.
ALL = test-bat check test-race test-race-rest test-compose-long test-machine test-large test-pages test-ceph test-slow test-journey test-model test-release test-fuzz

.PHONY: test-all
test-all: test-deps build bin/testmachine test-images test-rclone chromium firefox ## Prove what `make test` leaves out
	@$(MAKE) $(SIDE_BY_SIDE) --keep-going $(ALL) || failed=1; \
	$(MAKE) $(PREPARED) test-vm || failed=1; \
	exit $${failed-0}

# Tests run on a machine of their own, with a network and a Docker Engine that nobody else uses (internal/testmachine). It has no way
# out: modules are fetched before.
.PHONY: bin/testmachine
bin/testmachine: bin/pebble
	@$(GO) build $(QUICK) -o bin/ ./internal/testmachine
	@$(GO) list -deps -test ./... >/dev/null

# The CA of the tests of certificates.
bin/pebble: cluster/controller/acme/acmetest/tools.mod
	@$(GO) build $(QUICK) -ldflags '-s -w' -modfile=$< -o $@ github.com/letsencrypt/pebble/v2/cmd/pebble && touch $@

# A test machine has no network, so the images of real programs and two servers are fetched first.
.PHONY: test-images
test-images: build
	@bin/bat --build-images >/dev/null
	@hash docker-registry 2>/dev/null || internal/tree/unpack-package docker-registry
	@hash nginx 2>/dev/null || internal/tree/unpack-package nginx

.PHONY: test-rclone
test-rclone: ## Get the S3 server for the tests of backups
	@internal/tree/get-rclone

# The tests are root's, but go(1) is yours, and so is what it keeps.
OWN = $(SUDO) bin/testmachine --caller
AS_ROOT = $(if $(SUDO),-exec 'env GOCACHE=/tmp/go-build setpriv --reuid=0 --regid=0 --clear-groups --inh-caps=-all')
NEEDS = root,docker,qemu,commands
# Most tests wait more than they compute: several packages at a time keep two processors busy.
CODE = REQUIRE=$${REQUIRE-$(NEEDS)} $(OWN) $(GO) $(TEST) $(AS_ROOT) -shuffle=on -p 6 -timeout 20m

PACKAGES = ./...
# These begin first, or the others would be done long before them.
LONGEST = ./cluster/driver/container ./cluster/network/kernel ./cluster/driver/vm ./cluster/cli ./cluster/driver/process ./ssntp ./cluster/simulation ./cluster/controller ./cluster/daemon \
  ./cluster/apiserver ./cluster/data/worker ./cluster/web ./ccloudvm/instance ./cluster/store/etcdembed ./cluster/store/etcdstore ./cluster/launcher

# `make test` leaves these out, to take less than eight minutes with an empty build cache. CI runs it with LARGE=.
LARGE = $(REAL_PROGRAMS)|$(WHOLE_CLUSTERS)|internal/tree
REAL_PROGRAMS = driver/(container|vm|process)|network/(kernel|firewall)|data/.*|storage/local|store/etcdembed|ccloudvm/(create|instance)
WHOLE_CLUSTERS = cluster/(cli|web|web/login|deploy/source|compose/supply|simulation|simulation/edgesim|edge)

# These repeat one thing thousands of times.
EXHAUSTIVE = Test(ThousandsOfInstances|EveryByteOfTheHandshake|EveryBitOfTheHeader|IdleConnections|GroupsHoldUnderRandomRequests|AnyFrameMayBeLost|ManySubnetsOnManyNodes|TokensAreForgotten)
# These kill or freeze a real program at every step.
KILLING = Test(ConformanceLoss|KilledAt(EveryStep|AnyMoment)|KilledWhile(Attaching|Copying)|KillWriting|KillStarting|RestoreKilled|FrozenQEMUIsReported)
# These start many containers, guests or commands, or write many megabytes.
HEAVY = Test(WholeLog|ContainerKeys|ImageVolume.*|StatusReportsImageVolumes|VolumeFromImage|AnyNumberOfVolumeChanges|ImageConfiguration|TinyGuest|Migration(WithStop|ThereAndBack|Failures|Of.*Guest)|TinySeed|TinySeesItsNewSize|TinyIsConfigured|RewritesDoNotFillTheQuota|RemoteConformance|CommandsOnPagesWork|UploadOfGigabytes|S3.*)
# These run several members of the embedded store.
REPLICATED = TestReplicated.*
SLOW = ($(EXHAUSTIVE)|$(KILLING)|$(HEAVY)|$(REPLICATED))

# The packages that have a test of these names.
having = $$(git grep -lE '^func $(1)[(]' -- '*_test.go' | xargs dirname | sort -u | sed 's|^|./|')

.PHONY: test-code
test-code: bin/testmachine test-images ## Test every package, except for the tests of test-slow
	@$(CODE) -skip '^$(SLOW)$$' $$($(GO) list $(LONGEST) $(PACKAGES) | grep -vE '/($(EXCEPT))$$')

.PHONY: test-large
test-large: bin/testmachine test-images ## Test the packages that `make test` leaves out: drivers, data, command line, web UI
	@$(CODE) -skip '^$(SLOW)$$' $$($(GO) list $(LONGEST) $(PACKAGES) | grep -E '/($(LARGE))$$')

.PHONY: test-slow
test-slow: NEEDS := $(NEEDS),s3
test-slow: bin/testmachine test-images test-rclone ## Run the packages' slowest tests
	@$(CODE) -run '^$(SLOW)$$' $(call having,$(SLOW))

.PHONY: test-model
test-model: ## Check the guarantees of services over 100,000 random sequences
	@CIAO_MODEL_SEQUENCES=100000 $(GO) $(TEST) -count=1 -timeout 30m -run '^TestModel' ./cluster/controller/service

# Their goroutines share state: the control plane, and what carries its frames. The package controller takes minutes here, so
# test-race-rest has it.
CONCURRENT = ssntp|cluster/(client|cnci|controller/(audit|election|loop|reconciler)|daemon|edge/(host|peer|reach)|imagecache|ingress|launcher|scheduler|store|stream)
# Most tests of these packages are about the kernel or another program. What is concurrent in them
# is driven by the suites of their contracts.
ADAPTERS = network/kernel|network/firewall|driver/vm|driver/container|storage/local|store/etcdembed
CONTRACTS = Conformance$$|Suite|AtOnce|FollowsDocker|DelayOthers
# These compute a lot, and start no goroutine.
SEQUENTIAL = scheduler/placement|cluster/config|cluster/payload|internal/(released|yamlfile|tree)
# These compute a lot. The goroutines of the first share nothing, and other tests of edgesim start the same ones as the rest.
COMPUTING = Test(Model|BusyEdgePlacesAtOnce|EachFailureHasItsCause|SmallEdgeMissesNoRoom)

# These are too slow for test-race. The last one runs a controller beside three etcd servers.
RACED_LATER = ($(EXHAUSTIVE)|TestControllerOutlivesMembers)

# Without GORACE, each program that a test starts would sleep for a second at its end.
RACE = CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 $(CODE) -race -p 4 -timeout 40m

.PHONY: test-race
test-race: bin/testmachine ## Test the concurrent packages with the race detector
	@$(RACE) -short -skip '^$(RACED_LATER)$$' $$($(GO) list ./... | grep -E '/($(CONCURRENT))$$')

.PHONY: test-race-rest
test-race-rest: bin/testmachine test-images ## Test the other packages with the race detector
	@$(RACE) -short -skip '^$(COMPUTING)$$' ./cluster/cli $$($(GO) list ./... | grep -vE '/($(CONCURRENT)|$(ADAPTERS)|$(SEQUENTIAL))$$') || failed=1; \
	$(RACE) -short -run '^$(RACED_LATER)$$' $(call having,$(RACED_LATER)) || failed=1; \
	$(RACE) -run '$(CONTRACTS)' $$($(GO) list ./... | grep -E '/($(ADAPTERS))$$') || failed=1; \
	exit $${failed-0}

# The build tag keeps chromedp out of the other targets.
BROWSER = REQUIRE=browser $(GO) $(TEST) -tags browser -count=1 -parallel 4 -timeout 40m ./cluster/web/browsertest

.PHONY: chromium
chromium: build
	@bin/singlevm install --browser --no-start

.PHONY: firefox
firefox: build
	@bin/singlevm install --firefox --no-start

.PHONY: test-browser
test-browser: chromium ## Test the web UI in Chromium
	@$(BROWSER) -short -skip '^TestEveryPage$$'

.PHONY: test-pages
test-pages: chromium ## Also check every page as every role, and save screenshots of all in bin/screenshots
	@mkdir -p bin/screenshots && find bin/screenshots -type f ! -name 'journey.*' -delete
	@$(BROWSER)

.PHONY: screenshot
screenshot: chromium ## Renew the README's screenshot of the web UI
	@$(BROWSER) -run '^TestScreenshotForTheREADME$$' -readme "$$PWD/docs/images/web.png"

# These tests get a machine each, and so run side by side.
MACHINE = REQUIRE=all $(GO) $(TEST) $(if $(SUDO),-exec "$(SUDO)") -count=1 -timeout 60m
MAIN = ^TestMachineSetupVerifyCleanup$$
GATE = ^TestMachineReleaseGate$$
ACCEPTANCE = ^TestMachineAcceptance$$
DEBIAN = ^TestMachineProvesDebian$$
EDGE = ^TestMachineEdge$$

.PHONY: test-cluster
test-cluster: build bin/testmachine ## Set a cluster up, have it prove all that it is for, and remove it without a trace
	@$(MACHINE) -run '$(MAIN)' ./singlevm

.PHONY: test-edge
test-edge: build bin/testmachine ## Run containers on an edge of three hosts
	@$(MACHINE) -short -run '$(EDGE)' ./cluster/install

.PHONY: test-compose
test-compose: build bin/testmachine test-images ## Compare `ciao compose` with Docker Compose, step by step
	@$(MACHINE) -short ./singlevm/composetest

.PHONY: test-compose-long
test-compose-long: build bin/testmachine test-images ## The same, with more and longer random sequences
	@$(MACHINE) ./singlevm/composetest

# The folder is created here, or it would belong to root.
.PHONY: test-journey
test-journey: build bin/testmachine test-images chromium firefox ## Deploy, break and roll back an application on a cluster, in Chromium and in Firefox
	@mkdir -p bin/screenshots
	@$(MACHINE) -tags browser ./singlevm/journeytest

.PHONY: test-acceptance
test-acceptance: build bin/testmachine ## Run bat's suites of networks, isolation, access, services and data on three nodes
	@$(MACHINE) -run '$(ACCEPTANCE)' ./bat/gatetest

.PHONY: test-bat
test-bat: build bin/testmachine test-images ## Run the release gate, which is all of bat, on clusters of three nodes
	@$(MACHINE) -parallel 3 -run '$(GATE)' ./bat/gatetest

.PHONY: test-release
test-release: build bin/testmachine test-images ## Check that the release gate stops a fault and a skipped suite, and build the packages
	@$(MACHINE) -run '^TestMachine' -skip '$(GATE)|$(ACCEPTANCE)' ./bat/gatetest

.PHONY: test-machine
test-machine: build bin/testmachine test-images test-rclone ## Test clusters: several nodes, bad input, killed daemons, full disks, chaos
	@$(MACHINE) -short -p 2 -parallel 3 -run '^TestMachine' -skip '$(MAIN)|$(DEBIAN)|$(EDGE)' ./singlevm ./cluster/install || failed=1; \
	$(MACHINE) -run '$(EDGE)' ./cluster/install || failed=1; \
	REQUIRE=all $(OWN) $(GO) $(TEST) $(AS_ROOT) -count=1 -timeout 20m -run '^Test(PostgreSQLKeepsEveryRow|CrashWhileVolumesChange)$$' ./cluster/driver/container || failed=1; \
	exit $${failed-0}

# The race detector takes too much memory and time for these.
.PHONY: test-fuzz
test-fuzz: ## Hold 10,000 idle ssntp connections, and search for frames that break one, for seconds
	@CIAO_IDLE_CONNECTIONS=10000 $(GO) $(TEST) -count=1 -run '^TestIdleConnections$$' ./ssntp
	@FUZZ='^ssntp Fuzz(Decoder|Session)$$' FUZZTIME=3s internal/tree/fuzz

.PHONY: fuzz
fuzz: ## Search for inputs that break something, FUZZTIME (1m) with each fuzz target
	@internal/tree/fuzz

.PHONY: test-ceph
test-ceph: build bin/testmachine ## Keep disks in a real Ceph cluster, with its packages (Debian) installed for that
	@bin/singlevm install --tests --ceph --no-start
	@REQUIRE=all $(OWN) $(GO) $(TEST) $(AS_ROOT) -count=1 -p 1 -timeout 30m -run Ceph ./cluster/storage/ceph ./cluster/driver/vm
	@$(MACHINE) -run Ceph ./singlevm

# A whole cluster in a guest wants the processors for itself; the smaller guests run side by side before it.
CIAO_VM = ^TestDevelopmentVMCiao$$
# Its image takes longer to build than all else.
ENGINES = ^TestDevelopmentVMEngines$$
# It builds anew what the other tests take from the cache.
TINY = ^TestDevelopmentVMTiny$$

.PHONY: test-vm
test-vm: build bin/testmachine ## Create development VMs, and use the cluster in one
	@REQUIRE=all $(GO) $(TEST) -count=1 -p 2 -timeout 60m -run '^TestDevelopmentVM' -skip '$(CIAO_VM)|$(ENGINES)|$(TINY)' ./ccloudvm/{cli,create,image,instance}
	@REQUIRE=all $(GO) $(TEST) -short -count=1 -timeout 60m -run '$(CIAO_VM)' ./ccloudvm/cli

.PHONY: test-long
test-long: build bin/testmachine ## Before a release: more random faults, `verify` with machines of Debian and in a development VM
	@GOARCH=arm64 $(GO) build $(QUICK) -o /dev/null ./cluster/cmd/ciao
	@$(MACHINE) -run '^TestMachine(Chaos|CleanupAfterKill)$$' ./singlevm
	@$(MACHINE) -run '$(DEBIAN)' ./singlevm
	@REQUIRE=all $(GO) $(TEST) -count=1 -p 1 -timeout 60m -run '$(CIAO_VM)|$(TINY)' ./ccloudvm/{cli,image}

# Each name ends in a major version of Docker and an image store.
NEWEST = $(addprefix test-engine-,29-containerd 28-containerd 26-graph 26-containerd 28-graph 29-graph)
DRIVER_TESTS = ^Test(Conformance|IncompleteImageLosesNothing|ContainerKeys|UploadedImagesRun|Login.*|DockerDNS.*|HookMatchesEngineNetwork)$$
COMPOSE_TEST = ^TestMachineComposeMounts$$
# Docker's default for new installations runs all driver tests and the largest Compose project.
test-engine-29-containerd: DRIVER_TESTS = ^Test
test-engine-29-containerd: COMPOSE_TEST = ^TestMachineCompose$$

.PHONY: test-newest
test-newest: test-deps build bin/testmachine test-images newest-engines ## Test the container driver, `verify` and Compose on Docker 26, 28 and 29, with both image stores
	@$(MAKE) $(SIDE_BY_SIDE) -o newest-engines --keep-going --output-sync $(NEWEST)

.PHONY: newest-engines
newest-engines:
	@singlevm/systemtest/newest bin/newest docker-{26,28,29}

# A test machine refuses to start unless its engine and image store match this variable.
.PHONY: $(NEWEST)
$(NEWEST): export CIAO_TEST_ENGINE = $(subst -,/,$*)
$(NEWEST): test-engine-%: build bin/testmachine test-images newest-engines
	@echo "Docker $$CIAO_TEST_ENGINE"
	@$(CODE) -count=1 -run '$(DRIVER_TESTS)' ./cluster/driver/container
	@$(MACHINE) -parallel 1 -run '$(MAIN)|$(COMPOSE_TEST)' ./singlevm

.PHONY: test-qemu
test-qemu: ## Test the VM driver, disks and development VMs with the newest QEMU
	@singlevm/systemtest/newest bin/newest qemu
	@PATH="$$PWD/bin/newest/qemu/bin:$$PATH" $(MAKE) --no-print-directory test-code SLOW= LONGEST= PACKAGES='./cluster/driver/vm/... ./cluster/storage/local ./ccloudvm/...'
	@PATH="$$PWD/bin/newest/qemu/bin:$$PATH" REQUIRE=all $(GO) $(TEST) -count=1 -p 1 -timeout 60m -run '^TestDevelopmentVM(Debian12|Layer|Verbs|Network)$$' ./ccloudvm/{create,instance,cli}

# Without SYSTEMS, this also runs the tests that concern no particular system.
.PHONY: test-systems
test-systems: build bin/testmachine ## Use, upgrade and reboot ciao in clean Debian guests with systemd (two hours; SYSTEMS=13 or '12|13' tests only those)
	@REQUIRE=all $(GO) $(TEST) -v -count=1 -timeout 240m -run '^TestSystem$(if $(SYSTEMS),.*Debian($(SYSTEMS))$$)' ./singlevm/systemtest
ifeq ($(SYSTEMS),)
	@REQUIRE=all $(GO) $(TEST) -v -count=1 -timeout 60m -run '$(ENGINES)' ./ccloudvm/cli
	@$(MACHINE) -v -run '^TestDevelopmentVMManual$$' ./singlevm
	@$(MACHINE) -v -run '^TestVersions' ./singlevm/systemtest
endif
