package controller

import (
	"sync"
)

// progress passes on how far starts have come. Slow readers miss some.
type progress struct{ readers sync.Map } // from chan Change to the scope of its reader

func (p *progress) subscribe(scope string) (changes <-chan Change, cancel func()) {
	reader := make(chan Change, 64)
	p.readers.Store(reader, scope)
	return reader, func() { p.readers.Delete(reader) }
}

func (p *progress) publish(tenant string, change Change) {
	for reader, scope := range p.readers.Range {
		if scope != Operator && scope != tenant {
			continue
		}
		select {
		case reader.(chan Change) <- change:
		default:
		}
	}
}

// idle says that nobody reads.
func (p *progress) idle() bool {
	for range p.readers.Range {
		return false
	}
	return true
}
