// Package container runs instances of kind container on the Docker Engine (API 1.41 and newer). It
// keeps the contract of package driver also when the engine or the launcher is killed at any
// moment, and it never removes containers or networks without this node's labels. Start reading at
// create.go and lifecycle.go; imagestore.go and logs.go have the types for images and logs.
package container
