// Package systemtest does in clean guests of each Debian, with systemd as users have it, what
// README.md tells users to do. `make test-systems` runs it. A guest takes minutes to tens of
// minutes where its processor is emulated.
package systemtest
