# The test targets of the Makefile; docs/develop/testing.md explains them.

# What `go test` would vet again, `make check` vets.
TEST := test $(QUICK) -vet=off
STATICCHECK := $(GO) tool -modfile=internal/tree/tools.mod staticcheck
APIDIFF := $(GO) tool -modfile=internal/tree/tools.mod apidiff
PUBLIC := cluster cluster/api cluster/client cluster/config ssntp ssntp/certs workloads ccloudvm/{qemu,image,seed,guest,vm}
EXPORT = internal/released/testdata/packages/$${package//\//-}.export github.com/ciaocloud/ciao/$$package

.PHONY: check
check: ## Run the linters, and check imports, generated text and released names
	@unformatted=$$(gofmt -l $$(git ls-files --cached --others --exclude-standard '*.go')); \
	if [ -n "$$unformatted" ]; then echo "run gofmt -w on:" $$unformatted; exit 1; fi
	@$(GO) mod verify >/dev/null && $(GO) mod tidy -diff
	@$(GO) vet $(QUICK) -tags browser ./...
	@for target in darwin/arm64 windows/amd64 linux/arm64; do $(BUILD_CLIENT) -o /dev/null ./cluster/cmd/ciao; done
	@GOARCH=arm64 $(GO) build $(QUICK) $(PROGRAMS)
	@$(STATICCHECK) -tags browser ./...
	@staticcheck=$$($(GO) tool -n -modfile=internal/tree/tools.mod staticcheck); cd $(PROVIDER); \
	$(GO) mod tidy -diff; $(GO) vet $(QUICK) .; "$$staticcheck" .; $(GO) $(TEST) -count=1 .
	@{ hash shellcheck perl mypy tsc && { hash pyflakes3 || hash pyflakes; }; } 2>/dev/null || $(GO) run ./singlevm/cmd/singlevm install --linters --no-start
	@internal/tree/lint-scripts
	@$(GO) tool -modfile=.ci/tools.mod actionlint .github/workflows/*.yml
	@$(GO) $(TEST) -count=1 -timeout 30m ./internal/tree ./internal/testrun
	@lost=$$(for package in $(PUBLIC); do \
	  $(APIDIFF) -incompatible $(EXPORT); done); \
	if [ -n "$$lost" ]; then echo "users of the public packages would have to change their code:"; echo "$$lost"; exit 1; fi

.PHONY: record-release
record-release: ## Add the commands, routes and Go names of this commit to what must keep working
	@$(GO) $(TEST) -count=1 -run '^Test(API|Commands)$$' ./internal/released -record
	@for package in $(PUBLIC); do $(APIDIFF) -w $(EXPORT); done

# Tests declare their tier (fast, push, slow or release), and internal/testrun runs them.
PKG ?= ./...
KIND ?= package,race,browser,machine,guest
# sudo must keep SEED and ROUNDS also if they are arguments of make, which KEPT does not see.
VARIED = SEED,ROUNDS,
SUDO_TESTS = $(subst --preserve-env=,--preserve-env=$(VARIED),$(SUDO_KEEP))
TESTRUN = trap $(RECLAIM) EXIT; SUDO=$(call quote,$(SUDO_TESTS)) ROOT_HOME=$(call quote,$(ROOT_HOME)) \
  bin/testrun -tier $(TIER) -kind $(KIND) -run $(call quote,$(value RUN)) \
  $(if $(SHARD),-shard $(SHARD)) $(if $(MINUTES),-minutes $(MINUTES)) $(if $(SLOTS),-slots $(SLOTS)) $(if $(AS_ROOT),-as-root)
# Installs what the selected tests need beyond the fast tier.
SLOW = $(filter slow release,$(TIER))
BROWSER_TESTS = $(and $(findstring browser,$(KIND)),$(filter %/... %/browsertest %/journeytest,$(PKG:/=)))
EXTRAS = $(if $(SLOW),--browser --firefox --ceph --ansible,$(if $(filter push,$(TIER)),$(if $(BROWSER_TESTS),--browser)))
GET_TOFU = internal/tree/get-program tofu; $(BUILD_PROVIDER)
GET_COMPOSE = internal/tree/unpack-package docker-compose trixie
GET_ARM64 = bin/ccloudvm setup --arch arm64; if hash mmdebstrap 2>/dev/null; then $(SUDO) bin/testmachine --image arm64; fi
INSTALL_EXTRAS = $(if $(EXTRAS),bin/singlevm install --tests --no-start $(EXTRAS);) $(if $(SLOW),internal/tree/get-program rclone; $(GET_COMPOSE); $(GET_TOFU); $(GET_ARM64);) mkdir -p bin/screenshots

.PHONY: test
test: TIER ?= $(if $(value RUN)$(filter-out ./...,$(PKG)),push,fast)
test: test-deps bin/testmachine test-images ## Run the main tests and one real cluster; PKG= and RUN= select tests
	@$(INSTALL_EXTRAS)
	@$(TESTRUN) $(PKG)

.PHONY: test-all
test-all test-list: TIER ?= slow
test-all: test-deps bin/testmachine test-images ## Run all tests, the stalest first; it resumes, and takes MINUTES=, SHARD=i/n and TIER=release
	@$(INSTALL_EXTRAS)
	@$(TESTRUN) -resume $(PKG)

.PHONY: test-list
test-list: bin/testmachine ## List the units of test-all, when each last passed, and how long it took
	@$(TESTRUN) -resume -list $(PKG)

.PHONY: fuzz
fuzz: ## Run each fuzz target for FUZZTIME (1m)
	@internal/tree/fuzz

# VULNDB=file:///… selects a copy of the database.
GOVULNCHECK = $(GO) tool -modfile=.ci/tools.mod govulncheck -format json $(VULNDB:%=-db %)

.PHONY: vulncheck
vulncheck: ## Look for known vulnerabilities in the code that the programs call
	@$(GOVULNCHECK) $(PROGRAMS) | $(GO) run ./internal/vulncheck
	@$(GOVULNCHECK) -C $(PROVIDER) . | $(GO) run ./internal/vulncheck

.PHONY: screenshot
screenshot: chromium ## Renew the README's screenshot of the web UI
	@REQUIRE=browser $(GO) $(TEST) -tags browser -count=1 ./cluster/web/browsertest -run '^TestScreenshotForTheREADME$$' -readme "$$PWD/docs/images/web.png"

.PHONY: test-deps bin/testmachine test-images test-rclone test-tofu chromium firefox
# Tests have their own Docker Engines, so the machine's is not started.
test-deps: build
	@bin/singlevm install --tests --no-start

# A test machine (internal/testmachine) has no network access, so modules, images and servers are fetched first.
bin/testmachine: bin/pebble
	@$(GO) build $(QUICK) -o bin/ ./internal/testmachine ./internal/testrun
	@$(GO) list -deps -test -tags browser ./... >/dev/null

test-images: build
	@if hash mmdebstrap 2>/dev/null; then $(SUDO) bin/bat --build-images >/dev/null; \
	else echo 'mmdebstrap is not installed, so the tests that need its images are skipped.'; fi
	@hash docker-registry 2>/dev/null || internal/tree/unpack-package docker-registry
	@hash nginx 2>/dev/null || internal/tree/unpack-package nginx
	@hash caddy 2>/dev/null || internal/tree/unpack-package caddy

# The CA of the tests of certificates.
bin/pebble: cluster/controller/net/acme/acmetest/tools.mod
	@$(GO) build $(QUICK) -ldflags '-s -w' -modfile=$< -o $@ github.com/letsencrypt/pebble/v2/cmd/pebble && touch $@

test-rclone: ; @internal/tree/get-program rclone
test-tofu: ; @$(GET_TOFU)
chromium: build ; @bin/singlevm install --browser --no-start
firefox: build ; @bin/singlevm install --firefox --no-start

include internal/testrun/selections.mk
