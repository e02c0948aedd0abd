// Package recovery tests recovery from killed daemons. It kills only those of singlevm.
package recovery

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// testTime is the limit of one of these tests: ten containers on a machine that restarts a daemon
// meanwhile.
const testTime = 4 * time.Minute

// recoveryTime is how long a cluster may take to finish what a death interrupted: daemons are
// restarted at once, connections made again within seconds, unanswered commands repeated after some
// more.
const recoveryTime = 2 * time.Minute

// Suite lists the tests.
func Suite() bat.Suite {
	suite := bat.Suite{Name: "recovery", Summary: "recovery from killed daemons (needs singlevm)", Alone: true}
	for _, daemon := range []struct{ name, title string }{
		{"scheduler", "Scheduler"}, {"controller", "Controller"}, {"launcher", "Launcher"}, {cnciAgent, "CNCI"},
	} {
		description, expected := "", ""
		if daemon.name == cnciAgent {
			description = " A server has an external IP and a published port throughout."
			expected = " Both still reach the server, and the external IP stops answering when it is detached."
		}
		suite.Tests = append(suite.Tests, bat.Test{
			Name:        daemon.title,
			Summary:     fmt.Sprintf("The cluster survives a killed %s while instances start and exchange traffic.", daemon.name),
			Description: fmt.Sprintf("One container pings another continuously, beside a process and a VM. The %s gets SIGKILL while ten more containers and one instance of each other kind start.", daemon.name) + description,
			Expected:    "Each new instance starts once and has a unique address. Pings never stop for two seconds. The daemon is restarted." + expected,
			Timeout:     testTime,
			Disruptive:  "kills a daemon",
			StartsVMs:   true,
			Run:         func(ctx context.Context, t *bat.T) { survives(ctx, t, daemon.name) },
		})
	}
	suite.Tests = append(suite.Tests, bat.Test{
		Name:        "Carriers",
		Summary:     "Processes and VMs survive the death of their shim or QEMU.",
		Description: "Sends SIGKILL to the shims of a process and a VM, and then to the VM's QEMU.",
		Expected:    "Each instance is restarted once, with the same address and generation.",
		Timeout:     testTime,
		Disruptive:  "kills processes on a node",
		StartsVMs:   true,
		Run:         carriers,
	})
	return suite
}

// cnciAgent is what the agents of CNCIs are called, which no daemon's list has.
const cnciAgent = "cnci"

// watchdog pings a neighbour ten times a second and ends with an error as soon as nothing was heard
// for two seconds.
const watchdog = `lost=0
while :; do
  if ping -c 1 -W 1 "$PEER" >/dev/null 2>&1; then lost=0; else lost=$((lost+1)); fi
  [ $lost -lt 2 ] || exit 5
  usleep 100000
done`

func survives(ctx context.Context, t *bat.T, daemon string) {
	t.Daemons(ctx) // or the test is skipped
	const n = 10
	tenant := t.Tenant(ctx)
	peer := tenant.Sleepers(ctx, "peer")[0]
	talk := t.Cluster.Container("talker", watchdog)
	talk.Environment = map[string]string{"PEER": peer.Addresses[0].String()}
	talker := tenant.Launch(ctx, talk, "talker")

	others, afterwards, served := otherKinds(ctx, t), func() {}, 0
	if daemon == cnciAgent {
		afterwards, served = serving(ctx, t, tenant), 1
	}
	for _, kind := range others {
		tenant.Launch(ctx, t.Cluster.SleeperOf(kind, "sleeper-"+string(kind)), "kept-"+string(kind))
	}
	created := tenant.Create(ctx, api.CreateInstances{Workload: "sleeper", Name: "new", Count: n})
	for _, kind := range others {
		created = append(created, tenant.Create(ctx, api.CreateInstances{Workload: "sleeper-" + string(kind), Name: "new-" + string(kind)})...)
	}
	tenant.Await(ctx, created[:1], bat.LaunchTime, bat.In(cluster.Scheduled, cluster.Starting, cluster.Active))
	kill(ctx, t, tenant, daemon)
	tenant.Await(ctx, created, recoveryTime, func(i api.Instance, gone bool) (bool, error) {
		if gone || i.State == cluster.Failed || i.State == cluster.Exited {
			return false, fmt.Errorf("%s is %s: %s", i.Name, i.State, i.Reason)
		}
		return i.State == cluster.Active, nil
	})
	judge(ctx, t, tenant, n+2+2*len(others)+served)
	if now := tenant.Get(ctx, talker.ID); now.State != cluster.Active || now.Generation != 1 {
		t.Errorf("the pinging container is %s with exit code %s in generation %d", now.State, code(now.ExitCode), now.Generation)
	}
	tenant.Probe(ctx, bat.Works("a new instance's name is known", "ping -c 1 -W 2 new-10"))
	afterwards()
}

// otherKinds are the kinds beside containers that the nodes run.
func otherKinds(ctx context.Context, t *bat.T) []cluster.Kind {
	return slices.DeleteFunc(t.Kinds(ctx), func(k cluster.Kind) bool { return k == cluster.KindContainer || k == cluster.KindCNCI })
}

func carriers(ctx context.Context, t *bat.T) {
	t.Daemons(ctx) // or the test is skipped
	tenant := t.Tenant(ctx)
	for _, kind := range otherKinds(ctx, t) {
		instance := tenant.Launch(ctx, t.Cluster.SleeperOf(kind, "sleeper-"+string(kind)), "carried-"+string(kind))
		strike(ctx, t, instance, "ciao-shim")
		if kind == cluster.KindVM {
			strike(ctx, t, instance, "qemu-system")
		}
		if now := tenant.Get(ctx, instance.ID); now.Generation != 1 || now.Node != instance.Node || now.MAC != instance.MAC {
			t.Errorf("%s was %+v and is %+v", instance.Name, instance, now)
		}
		tenant.Probe(ctx, bat.Step{Name: "it answers at its address", Script: "within 20 ping -c 1 -W 2 " + instance.Addresses[0].String()})
	}
}

// strike kills a program of an instance, and waits until there is another one, and one only, and
// the instance is active.
func strike(ctx context.Context, t *bat.T, instance api.Instance, program string) {
	before := t.Processes(program, instance.ID)
	if len(before) == 0 {
		t.Fatalf("no process %s of %s is found", program, instance.Name)
	}
	t.Kill(ctx, program+" of "+instance.Name, before...)
	t.Until(ctx, recoveryTime, instance.Name+" is active again, with another "+program, func(ctx context.Context) (bool, string) {
		now, err := t.Cluster.Operator.Instance(ctx, instance.ID)
		pids := t.Processes(program, instance.ID)
		anew := len(pids) == 1 && !slices.ContainsFunc(pids, func(pid int) bool { return slices.Contains(before, pid) })
		return err == nil && anew && now.State == cluster.Active, fmt.Sprintf("%s %s, %v, processes %v, before %v", now.State, now.Reason, err, pids, before)
	})
}

// judge wants exactly n instances, each active in its first generation, with an address of its own.
func judge(ctx context.Context, t *bat.T, tenant *bat.Tenant, n int) {
	listed := tenant.List(ctx)
	if len(listed) != n {
		t.Errorf("%d instances are listed, expected %d", len(listed), n)
	}
	owners := map[string]string{}
	for _, i := range listed {
		if i.State != cluster.Active || i.Generation != 1 {
			t.Errorf("%s is %s in generation %d: %s", i.Name, i.State, i.Generation, i.Reason)
		}
		for _, text := range []string{i.Addresses[0].String(), i.MAC, i.Name} {
			if owner, taken := owners[text]; taken {
				t.Errorf("%s and %s both have %s", owner, i.Name, text)
			}
			owners[text] = i.Name
		}
	}
}

func code(c *int) string {
	if c == nil {
		return "none"
	}
	return strconv.Itoa(*c)
}

// kill kills a daemon as singlevm names it, or the agents of the tenant's CNCIs.
func kill(ctx context.Context, t *bat.T, tenant *bat.Tenant, daemon string) {
	var pids []int
	if daemon == cnciAgent {
		pids = agents(ctx, t, tenant)
	}
	for _, one := range t.Daemons(ctx) {
		// of each node, where there are several
		if (one.Name == daemon || strings.HasPrefix(one.Name, daemon+"-")) && one.PID > 0 {
			pids = append(pids, one.PID)
		}
	}
	if len(pids) == 0 {
		t.Fatalf("no process of the %s is found", daemon)
	}
	t.Kill(ctx, daemon, pids...)
}

// agents are the processes `ciao run cnci` whose file names one of the tenant's CNCIs.
func agents(ctx context.Context, t *bat.T, tenant *bat.Tenant) (pids []int) {
	cncis, err := tenant.API.CNCIs(ctx)
	t.Need(err, "list CNCIs")
	for _, cnci := range cncis {
		pids = append(pids, t.ProcessesOf(cnci.ID, func(words []string) bool {
			return len(words) > 3 && filepath.Base(words[0]) == "ciao" && words[1] == "run" && words[2] == "cnci"
		})...)
	}
	return pids
}
