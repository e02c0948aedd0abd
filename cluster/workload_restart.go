package cluster

import "fmt"

func (s WorkloadSpec) validateRestart(problems *Problems) {
	switch needs := s.Requirements; {
	case s.Restart == RestartOnNode:
	case s.Restart != RestartAnyNode:
		problems.Add("restart", "%q is not a restart policy; use on-node or any-node, or on_exit: restart (or restart-on-failure) "+
			"to restart an instance when it exits", s.Restart)
	case s.Kind == KindVM && !s.BootsFromVolume():
		problems.Add("restart", "any-node needs all disks in Ceph, but `image` puts the root disk on the node; "+
			"remove it, and begin volumes with {image: %.64s}", s.Image)
	case needs.Node != "" || needs.Hostname != "":
		problems.Add("restart", "any-node cannot move an instance that requires one node; remove requirements.node and requirements.hostname, or use labels")
	case needs.Together != "":
		problems.Add("restart", "any-node moves each instance by itself, which would split its group; remove requirements.together")
	default:
		for k, v := range s.Volumes {
			problems.AddIf(v.Storage == StorageLocal && (s.Kind == KindVM || !v.Ephemeral), fmt.Sprintf("volumes[%d].storage", k),
				"restart: any-node needs all volumes in Ceph; use ceph, or omit it")
		}
	}
}
