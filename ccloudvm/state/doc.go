// Package state is what ccloudvm stores about instances: their directories, records and locks, and
// the supervisor's notes. Commands and supervisors share nothing else, so any process can describe
// an instance, whichever process has died.
package state
