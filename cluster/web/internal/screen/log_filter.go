package screen

import (
	"context"
	"strings"
	"time"

	"github.com/charmbracelet/x/ansi"
)

// lineCost is roughly what it takes to parse and sort a line of a merged log.
const lineCost = 2 * time.Microsecond

// Filter returns a function that reports whether a line has find in any case, apart from escape
// sequences. It pauses while the tenant is over its budget, so that merging logs, which reads far
// more than it shows, is paid for. It is safe for concurrent use.
func (b *Budget) Filter(ctx context.Context, tenant, find string) func(line string) bool {
	pay, find := b.account(tenant), strings.ToLower(find)
	return func(line string) bool {
		began := time.Now()
		found := find == "" || strings.Contains(strings.ToLower(ansi.Strip(line)), find)
		_ = sleep(ctx, pay(time.Since(began)+lineCost+time.Duration(len(line))*receiveCost)) // the reader also sees ctx end
		return found
	}
}

// PlainLines returns output without its escape sequences, and with line feeds as its line breaks.
func PlainLines(output string) string {
	return strings.ReplaceAll(ansi.Strip(output), "\r\n", "\n")
}
