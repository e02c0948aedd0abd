package api

import "time"

// Secret describes a value that only instances can read. No response contains the value.
type Secret struct {
	ID      string    `json:"id" doc:"UUID"`
	Name    string    `json:"name" doc:"instances find it as /run/secrets/NAME"`
	Tenant  string    `json:"tenant" doc:"id of its owner"`
	Version uint64    `json:"version" doc:"counts its values from 1"`
	Created time.Time `json:"created"`
	Changed time.Time `json:"changed" doc:"when it got its present value"`
}
