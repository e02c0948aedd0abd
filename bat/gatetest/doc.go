// Package gatetest tests the project's release workflows for GitHub Actions and GitLab CI. It reads
// both files, and runs their commands on real clusters.
package gatetest
