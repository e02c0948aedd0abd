# The tests that a release of ciao may skip. Any other skip fails the gate.
# docs/operate/release-gate.md describes the format.
skips:
  - test: volume/InCeph
    reason: the gate's clusters have no Ceph; `make test-all` runs it
  - test: ceph
    reason: the gate's clusters have no Ceph; `make test-all` runs it
