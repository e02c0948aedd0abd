package attention

import (
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// encryptionPatience is how long a step of the encryption may take without a warning.
const encryptionPatience = 10 * time.Second

// EncryptionFacts describe the cluster's tunnels.
type EncryptionFacts struct {
	Step      cluster.Encryption
	Since     time.Time
	Obstacles []cluster.EncryptionObstacle
	Exposed   []string // names of nodes with public addresses and no encryption
}

// Encryption warns of clear text on the internet, and of a change that does not finish.
func Encryption(f EncryptionFacts, now time.Time) *cluster.Concern {
	next := cluster.NextStep{Command: "ciao init --encrypt", Kind: "node"}
	switch changing := f.Step != "" && f.Step != cluster.EncryptionOn; {
	case changing && len(f.Obstacles) > 0 && now.Sub(f.Since) >= encryptionPatience:
		next.Advice = "Remove the cause; the change then continues by itself"
		first := f.Obstacles[0]
		summary := "the encryption of tunnels waits for node " + first.Node
		if more := len(f.Obstacles) - 1; more > 0 {
			summary += fmt.Sprintf(" and %d more", more)
		}
		return concern(cluster.Warning, cluster.CauseEncrypting, summary, first.Reason, f.Since, next)
	case len(f.Exposed) > 0:
		next.Advice = fmt.Sprintf("Allow UDP port %d between the machines, and encrypt it as root on a controller; "+
			"if their network is private, use --encrypt=false instead", cluster.WireGuardPort)
		return concern(cluster.Warning, cluster.CauseClearText, "tenants' traffic between nodes is not encrypted, and node "+f.Exposed[0]+" has a public address", "", time.Time{}, next)
	}
	return nil
}
