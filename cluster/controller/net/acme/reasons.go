package acme

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"
	"unicode"

	protocol "github.com/mholt/acmez/v3/acme"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/clip"
)

const (
	orderingReason = "its certificate is being ordered"
	noHookReason   = "a wildcard certificate needs a DNS hook; ask an operator to set ingress.dns_hook in the cluster file"
	noNodeReason   = "no certificate is ordered while no ingress node works; ask an operator to check `ciao show ingress`"
	askOperator    = "ask an operator to check `ciao list events --admin`"
)

// Errors of an order that are not the CA's.
var (
	errHook    = errors.New("the DNS hook failed")
	errProxies = errors.New("the ingress nodes did not confirm the challenge in time")
	errAnswer  = errors.New("the CA's answer is unusable")
)

// failure is an error as a tenant may see it.
type failure struct {
	cause  cluster.Cause
	reason string
	demand time.Duration // the CA's Retry-After
	hidden bool          // the reason leaves the error out, so operators need an event
}

// validationError is the CA's verdict on a challenge.
type validationError struct{ protocol.Problem }

// orderFailure explains the error of an order. Of the CA's problem documents it quotes only the
// detail, which concerns the tenant's own name.
func orderFailure(err error, dns bool, addresses []netip.Addr) failure {
	refused := func(format string, args ...any) failure {
		return failure{cause: cluster.CauseCA, reason: fmt.Sprintf(format, args...)}
	}
	invalid, isInvalid := errors.AsType[validationError](err)
	problem, isProblem := errors.AsType[protocol.Problem](err)
	if isInvalid {
		problem = invalid.Problem
	}
	switch detail := quote(problem.Detail); {
	case errors.Is(err, errHook):
		return failure{cause: cluster.CauseCertificate, reason: errHook.Error() + "; " + askOperator, hidden: true}
	case errors.Is(err, errProxies):
		return failure{cause: cluster.CauseNoIngress, reason: errProxies.Error() + "; ask an operator to check `ciao show ingress`"}
	case errors.Is(err, errAnswer):
		return failure{cause: cluster.CauseCA, reason: errAnswer.Error() + "; " + askOperator, hidden: true}
	case problem.Type == protocol.ProblemTypeCAA:
		return refused("a CAA record forbids the CA to issue for the name (%s); add the CA to that record", detail)
	case isInvalid && dns:
		return refused("the CA did not find the DNS-01 record (%s); ask an operator to check ingress.dns_hook", detail)
	case isInvalid:
		return refused("the CA could not validate the name (%s); point all its address records to %s, and let port 80 through", detail, list(addresses))
	case problem.Type == protocol.ProblemTypeRateLimited:
		return refused("a rate limit of the CA is reached (%s); wait, or serve your own with `certificate: SECRET`", detail)
	case isProblem && problem.Status < 500:
		return refused("the CA refused the order (%s); use another name, or serve your own with `certificate: SECRET`", detail)
	}
	return unreachable()
}

// accountFailure explains an error that concerns all tenants, without the account's details.
func accountFailure(err error) failure {
	if problem, ok := errors.AsType[protocol.Problem](err); ok && problem.Status < 500 {
		return failure{cause: cluster.CauseCA, reason: "the CA refuses the cluster's account; " + askOperator, hidden: true}
	}
	return unreachable()
}

func unreachable() failure {
	return failure{cause: cluster.CauseCA, reason: "the CA is unreachable or out of order; if that lasts, " + askOperator, hidden: true}
}

func noRecordReason(found lookup, addresses []netip.Addr) string {
	if found.missing {
		return "the name has no address record; point it to " + list(addresses)
	}
	return "the name's DNS servers do not answer; check them, and point it to " + list(addresses)
}

// list names the first few addresses of the ingress.
func list(addresses []netip.Addr) string {
	if len(addresses) == 0 {
		return "the ingress"
	}
	var texts []string
	for _, address := range addresses[:min(len(addresses), 4)] {
		texts = append(texts, address.String())
	}
	return strings.Join(texts, " or ")
}

// quote reduces a text from the CA to one short, printable line.
func quote(text string) string { return oneLine(text, 300) }

func oneLine(text string, runes int) string {
	return clip.Runes(strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " "), runes)
}

func failedEvent(c cluster.HostCertificate, reason string) cluster.Event {
	verb := "order"
	if c.Chain != "" {
		verb = "renew"
	}
	message := fmt.Sprintf("cannot %s the certificate of %s", verb, c.Name)
	return cluster.Event{Severity: cluster.Warning, Tenant: c.Tenant, Reason: "HostCertificateFailed", Message: message}.WithDetail(reason)
}

// operatorEvent has no tenant, so only operators see it.
func operatorEvent(action string, err error) cluster.Event {
	return cluster.Event{Severity: cluster.Warning, Reason: "ACMEFailed", Message: "cannot " + action + ": " + oneLine(err.Error(), 700)}
}
