// Package sitetest tries the manual's site in a browser.
package sitetest
