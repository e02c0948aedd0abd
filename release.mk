# What users download; docs/develop/releasing.md explains it.

PACKAGING := cluster/install/packaging
# The date of every file, so that a commit always gives the same bytes.
STAMP = SOURCE_DATE_EPOCH=$(shell internal/version/print --time)

ARCHES = amd64 arm64

.PHONY: release
release: $(ARCHES:%=packages-%) clients docs ## Make all archives and packages, with checksums, in bin/release/
	@$(STAMP) VERSION=$(VERSION) ARCHES='$(ARCHES)' CLIENTS='$(CLIENTS)' $(PACKAGING)/release

# GOOS/GOARCH of the client binaries. The tag leaves the daemons out on Linux, as on other systems.
CLIENTS = darwin/arm64 darwin/amd64 windows/amd64 windows/arm64 linux/arm64 linux/amd64
BUILD_CLIENT = GOOS=$${target%/*} GOARCH=$${target\#*/} $(GO) build $(QUICK) -tags clientonly -ldflags '$(LDFLAGS)'

.PHONY: clients
clients: ## Build the ciao client for macOS, Windows and Linux in bin/clients/OS-ARCH/
	@for target in $(CLIENTS); do $(BUILD_CLIENT) -o bin/clients/$${target/\//-}/ ./cluster/cmd/ciao; done

# What each architecture's packages recommend for VMs, as in internal/arch.
vms.amd64 = DEB_QEMU=qemu-system-x86 DEB_UEFI=ovmf RPM_QEMU=qemu-system-x86-core RPM_UEFI=edk2-ovmf
vms.arm64 = DEB_QEMU=qemu-system-arm DEB_UEFI=qemu-efi-aarch64 RPM_QEMU=qemu-system-aarch64-core RPM_UEFI=edk2-aarch64

.PHONY: packages packages-amd64 packages-arm64 share completions
packages: packages-amd64 packages-arm64 ## Make ciao's .deb and .rpm in bin/, and the other architecture's in bin/ARCH/; packages-ARCH makes one

packages-%: BIN = bin$(addprefix /,$(filter-out $(shell $(GO) env GOARCH),$*))
packages-amd64 packages-arm64: packages-%: share
	@GOARCH=$* $(GO) build $(QUICK) -ldflags '$(LDFLAGS)' -o $(BIN)/ $(PROGRAMS)
	@rm -f $(BIN)/ciao_*.deb $(BIN)/ciao-*.rpm
	@for format in deb rpm; do $(STAMP) ARCH=$* BIN=$(BIN) VERSION=$(VERSION) $(vms.$*) \
	  $(GO) tool -modfile=$(PACKAGING)/tools.mod nfpm package --config $(PACKAGING)/nfpm.yaml --packager $$format --target $(BIN)/; done

# What packages and archives both contain. Untracked examples may have secrets, such as tofu's state.
share: completions
	@rm -rf bin/share && mkdir -p bin/share/{man/man1,doc/ciao}
	@$(STAMP) $(GO) run $(QUICK) ./internal/manual man bin/share/man/man1
	@gzip -9n bin/share/man/man1/*.1
	@cp LICENSE CHANGELOG.md bin/share/doc/ciao/
	@$(PACKAGING)/notices $(PROGRAMS) >bin/share/doc/ciao/NOTICES
	@if [ -e .git ]; then git ls-files -z examples; else find examples -type f -print0; fi | xargs -0 cp --parents -t bin/share
	@chmod -R a-s,a=rX,u+w bin/share

completions: build
	@mkdir -p bin/completions/{bash,zsh,fish}
	@for name in ciao singlevm ccloudvm; do for file in bash/$$name zsh/_$$name fish/$$name.fish; do \
	  bin/$$name completion $${file%/*} >bin/completions/$$file; done; done
