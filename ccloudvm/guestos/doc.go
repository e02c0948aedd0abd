// Package guestos makes typed calls into the operating system of a running guest.
package guestos
