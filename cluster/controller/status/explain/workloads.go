package explain

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// Workload says what would happen to new instances of a workload.
type Workload struct {
	Name  string
	Count int
	// Refused is the error that creating them would return. Then there is no Placement.
	Refused   error
	Placement *payload.Answer
	// CNCI is the placement of the CNCIs that their subnets need, or nil if those exist.
	CNCI *payload.Answer
}

// A Trial admits instances in a transaction that will not be committed.
type Trial struct {
	workloads []Workload
	batches   []cluster.Batch // of each workload; zero if it was refused
	questions []payload.Question
	answers   []**payload.Answer // where the answer to each question goes
}

// Admit tries to admit instances of a workload, after those of the earlier calls.
func (t *Trial) Admit(tx store.Tx, site state.Site, tenant string, workload cluster.Workload, count int) {
	var batch cluster.Batch
	template, err := site.Template(tx, tenant, workload)
	if err == nil {
		template.Count = count
		batch, err = state.Admit(tx, template)
	}
	t.workloads = append(t.workloads, Workload{Name: workload.Name, Count: count, Refused: state.Classify(err)})
	t.batches = append(t.batches, batch)
}

// Refused returns the first refusal, or nil.
func (t *Trial) Refused() error {
	for _, w := range t.workloads {
		if w.Refused != nil {
			return w.Refused
		}
	}
	return nil
}

// Prepare builds the questions after the last Admit, so that groups are complete. A new subnet's
// CNCI comes before its instances, as in the reconciler.
func (t *Trial) Prepare(tx store.Tx) error {
	served := map[string]bool{}
	for k, batch := range t.batches {
		w := &t.workloads[k]
		if w.Refused != nil {
			continue
		}
		var cncis payload.Question
		for _, segment := range batch.Segments {
			if subnet, err := state.Subnets.Get(tx, segment.Subnet); err == nil && subnet.CNCI == "" && !served[subnet.ID] {
				served[subnet.ID] = true
				cncis.Request = state.PlacementRequest(tx, state.NewCNCI(subnet, time.Time{}), state.Company{})
				cncis.Count++
			}
		}
		if cncis.Count > 0 {
			t.questions, t.answers = append(t.questions, cncis), append(t.answers, &w.CNCI)
		}
		request, err := firstRequest(tx, batch)
		if err != nil {
			return err
		}
		t.questions, t.answers = append(t.questions, payload.Question{Request: request, Count: batch.Count}), append(t.answers, &w.Placement)
	}
	return nil
}

// firstRequest returns the request for the first instance of a batch that is not unfolded.
func firstRequest(tx store.Tx, batch cluster.Batch) (payload.PlacementRequest, error) {
	for v := range batch.VolumesOf(0) {
		if err := state.Volumes.Create(tx, v); err != nil {
			return payload.PlacementRequest{}, err
		}
	}
	first, _ := batch.Instance(0)
	company := state.CompanyOf(tx, first)
	if needs := first.Spec.Requirements; needs.Together != "" && company.Beside == "" && company.Sharing == "" {
		company.Others = company.Others.Sub(needs.Resources()) // the batch counts the instance itself
	}
	return state.PlacementRequest(tx, first, company), nil
}

// Workloads asks where the instances of a prepared trial would go.
func (s *Scheduler) Workloads(ctx context.Context, who Caller, t *Trial) ([]Workload, error) {
	if len(t.questions) == 0 {
		return t.workloads, nil
	}
	answers, err := s.ask(ctx, who, t.questions)
	if err != nil {
		return nil, err
	}
	for k, place := range t.answers {
		*place = &answers[k]
	}
	return t.workloads, nil
}
