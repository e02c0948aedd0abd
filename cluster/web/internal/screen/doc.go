// Package screen turns the output of instances into lines of HTML: it emulates terminals, and
// renders logs. It knows neither HTTP nor the API.
//
// All output is untrusted. A decoder splits it into text and escape sequences, and only known
// sequences with clamped parameters reach the emulator. A Budget bounds the CPU time of each
// tenant by slowing its output down. The HTML has classes and no inline style.
package screen
