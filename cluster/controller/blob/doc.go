// Package blob keeps the contents of images in a controller's directory, each named by its digest.
// What [Store.Open] opens is complete, was checked against its format, and refers to no other
// files. Start reading at [Store].
package blob
