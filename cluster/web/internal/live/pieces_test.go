package live

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestUpdateSendsOnlyWhatChanged(t *testing.T) {
	const (
		a     = `<tr id="a"><td>1<br><input id="box"></td></tr>`
		b     = `<tr id="b"><td>2</td></tr>`
		sameA = `<tr id="a" data-same></tr>`
		sameB = `<tr id="b" data-same></tr>`
	)
	list := func(rows string) string { return `<tbody id="rows">` + rows + `</tbody>` }
	page := func(rows string) string { return `<main id="page"><table>` + list(rows) + `</table></main>` }
	for name, test := range map[string]struct {
		before, after string
		want          []string
	}{
		"first":     {"", page(a), []string{page(a)}},
		"nothing":   {page(a + b), page(a + b), nil},
		"a cell":    {page(a + b), page(a + `<tr id="b"><td>3</td></tr>`), []string{`<tr id="b"><td>3</td></tr>`}},
		"a new row": {page(a), page(b + a), []string{list(b + sameA)}},
		"a row out": {page(a + b), page(b), []string{list(sameB)}},
		"the order": {page(a + b), page(b + a), []string{list(sameB + sameA)}},
		"another parent": {
			`<p id="x"><b id="m">m</b></p><p id="y"></p>`, `<p id="x"></p><p id="y"><b id="m">m</b></p>`,
			[]string{`<p id="x"></p>`, `<p id="y"><b id="m">m</b></p>`},
		},
		"another tag": {`<p id="x"><b id="m">m</b></p>`, `<p id="x"><i id="m">m</i></p>`, []string{`<p id="x"><i id="m">m</i></p>`}},
		"inside SVG": {
			`<p id="x"><svg><path/><g id="g">1</g></svg></p>`, `<p id="x"><svg><path/><g id="g">2</g></svg></p>`,
			[]string{`<p id="x"><svg><path/><g id="g">2</g></svg></p>`},
		},
	} {
		var view View
		view.Update([]byte(test.before))
		if diff := cmp.Diff(test.want, view.Update([]byte(test.after))); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}
