# The manual's targets of the Makefile.

.PHONY: docs
docs: ## Build the manual as a site with a search in bin/site, and check its links
	@internal/tree/get-program mdbook
	@rm -rf bin/site
	@$(GO) run $(QUICK) ./internal/manual/site "$$(PATH="bin/mdbook/bin:$$PATH" command -v mdbook)" bin/site
	@echo "Open file://$$PWD/bin/site/index.html"
