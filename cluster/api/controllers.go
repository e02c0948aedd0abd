package api

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// ControllersHeader lists the API addresses of all controllers, separated by commas, in responses
// to authenticated requests. A lone controller leaves it out.
const ControllersHeader = "Ciao-Controllers"

// ElsewhereHeader marks a 503 from a controller that has not acted on the request, which may
// therefore be sent to another one. Its value is a [cluster.Cause].
const ElsewhereHeader = "Ciao-Elsewhere"

// Controller is a machine that runs a controller.
type Controller struct {
	ID      string                 `json:"id" doc:"id of its node; empty if a lone controller has none"`
	Name    string                 `json:"name" doc:"name of its node"`
	Role    cluster.ControllerRole `json:"role" enum:"promoting,learner,voter,removed"`
	Since   time.Time              `json:"since,omitzero" required:"false" doc:"when it took that role"`
	Leader  bool                   `json:"leader" doc:"it runs the control loops, and its scheduler is the active one"`
	Up      bool                   `json:"up" doc:"it serves requests"`
	Address string                 `json:"address" doc:"of its API"`
	Version string                 `json:"version"`

	Demoting      bool     `json:"demoting,omitempty"`
	MissingImages int      `json:"missing_images" doc:"number of uploaded images that it has yet to fetch"`
	Differing     []string `json:"differing" nullable:"false" doc:"keys of its cluster file that differ from the cluster's settings"`
	Waiting       string   `json:"waiting,omitempty" doc:"what its promotion or demotion is waiting for"`
	Standby       bool     `json:"standby,omitempty" doc:"it is a learner that is ready to vote, and waits only for a change in the number of voters"`
	Failed        bool     `json:"failed,omitempty" doc:"its promotion or demotion has failed, and continues when it is repeated"`

	Attention *cluster.Concern `json:"attention,omitempty"`
}

// Promote makes nodes controllers, all or none.
type Promote struct {
	Nodes []string `json:"nodes" minItems:"1" maxItems:"7" doc:"ids or names"`
}

// TaskPath is where a node posts a [TaskProgress], and gets a [TaskOrder].
const TaskPath = SelfPath + "/task"

// TaskProgress asks for the details of a machine's task, or reports its outcome.
type TaskProgress struct {
	ID string `json:"id"` // of the task
	// Addresses are those that the machine uses, or will use, as a controller.
	Addresses cluster.ControllerAddresses `json:"addresses"`
	Done      bool                        `json:"done,omitempty"`
	Problem   string                      `json:"problem,omitempty"` // why this attempt has failed
}

// TaskOrder holds the data that a machine needs to carry out its task.
type TaskOrder struct {
	// Kind is empty if the machine has no task with that id.
	Kind cluster.MachineTaskKind `json:"kind,omitempty"`
	// Wait says why the machine has to ask again.
	Wait string `json:"wait,omitempty"`
	// Others are the addresses of the other controllers.
	Others   []cluster.ControllerAddresses `json:"others,omitempty"`
	Settings cluster.ControllerSettings    `json:"settings,omitzero"` // to join and to adopt
	Join     *StoreInvitation              `json:"join,omitempty"`
}

// StoreInvitation makes a machine a controller. Only a node that an operator has promoted within
// the last ten minutes gets one.
type StoreInvitation struct {
	Ticket       string `json:"ticket"`
	AuthorityKey string `json:"authority_key"` // in PEM
	Token        string `json:"token"`         // of the store
	// Members are the store addresses of all members, including the new one.
	Members []string `json:"members"`
}

// PeerPath begins the paths that only a controller's certificate may use.
const PeerPath = Version + "/peer"

// ReportPath is where the leader gets a [cluster.ControllerReport]. A controller answers there even
// while it refuses all other requests.
const ReportPath = PeerPath + "/report"
