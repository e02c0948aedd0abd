// Package guestos makes typed calls into the operating system of a running guest. Most are
// operations of guestd (ADR 137); work that is rare, or part of a set-up, is a script.
package guestos
