//go:build browser

package browsertest

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

const rowsText = `[...document.querySelectorAll('.rows > div')].map(row => row.textContent.trim())`

func TestTerminalInABrowser(t *testing.T) {
	u := webtest.New(t).Fill().AsOwner(apiservertest.Blue)
	tab := NewTab(t)
	tab.Open(u.URL + "/t/blue/instances/web-1/terminal") // as by a link from elsewhere
	tab.Wait(`document.readyState === 'complete'`)
	tab.WaitText("No shell is open")
	tab.Click("Terminal")
	tab.Wait(rowsText + `[0] === '$' && document.activeElement.matches('textarea')`)

	// The answer to the first key is lost.
	tab.Exec(`const real = fetch; let lost = false
		window.sent = []
		window.fetch = async (address, options) => {
			const response = await real(address, options)
			if (options.body && !lost) { lost = true; throw new Error('lost') }
			if (options.body) sent.push(options.body)
			return response
		}`)
	tab.Press("echo one" + Enter)
	tab.Wait(rowsText + `.slice(0, 3).join() === '$ echo one,one,$'`)

	tab.Exec(`const data = new DataTransfer(); data.setData('text/plain', 'echo two\n'.repeat(60))
		document.activeElement.dispatchEvent(new ClipboardEvent('paste', {clipboardData: data, bubbles: true}))
		getSelection().selectAllChildren(document.querySelector('.rows').children[1])`)
	tab.Wait(rowsText + `.filter(row => row === 'two').length === 60`)
	if got := Eval[string](tab, rowsText+`[3]`); got != "two" {
		t.Errorf("a key arrived twice: the fourth row is %q", got)
	}
	if got := Eval[string](tab, `getSelection().toString().trim()`); got != "one" {
		t.Errorf("after more output the selection is %q", got)
	}

	tab.Exec(`sent.length = 0; getSelection().removeAllRanges()
		const keys = document.querySelector('.screen textarea')
		const press = (key, more) => keys.dispatchEvent(new KeyboardEvent('keydown', {key, bubbles: true, cancelable: true, ...more}))
		const input = (text, isComposing) => { keys.value = text; keys.dispatchEvent(new InputEvent('input', {isComposing})) }
		press('Tab'); press('ArrowLeft', {ctrlKey: true}); press('b', {altKey: true}); press('F5')
		press('ф', {ctrlKey: true, code: 'KeyA'})
		press('@', {ctrlKey: true, altKey: true}) && input('@') // AltGr on Windows
		press('Dead'); input('´', true); input('é', true); keys.dispatchEvent(new CompositionEvent('compositionend')); input('')
		document.querySelector('[data-ctrl]').click(); input('k')
		document.querySelector('.keys [value=ArrowUp]').click()`)
	tab.Wait(`sent.join('').endsWith('\x1b[A')`)
	if diff := cmp.Diff("\t\x1b[1;5D\x1bb\x1b[15~\x01@é\v\x1b[A", Eval[string](tab, `sent.join('')`)); diff != "" {
		t.Errorf("keys (-want +got):\n%s", diff)
	}

	tab.Reload()
	tab.Wait(rowsText + `[1] === 'one' && document.activeElement.matches('textarea')`)
	if problems := tab.Axe(); len(problems) > 0 {
		t.Error(problems)
	}
	tab.Press(Escape + "\t")
	tab.Wait(`!document.activeElement.closest('.scroller')`)
	tab.Click("End")
	tab.WaitText("The shell was ended")
	tab.Wait(`(row => row.innerText === 'two' && row.getBoundingClientRect().bottom < row.closest('.scroller').getBoundingClientRect().bottom)(
		document.querySelector('.rows > :nth-last-child(2)'))`)
}

// The simulated driver prints two lines at most, so the test sends the stream's events itself.
func TestLogLeavesTheReaderAlone(t *testing.T) {
	u := webtest.New(t).Fill().AsOwner(apiservertest.Blue)
	tab := NewTab(t)
	tab.Open(u.URL + "/t/blue/instances/analytics/log")
	tab.WaitText("only nodes keep logs")
	tab.Exec(`window.box = document.querySelector('.scroller')
		// Lines from..to of the log, in a reading that began at line start.
		window.lines = (start, from, to, prefix = '') => document.dispatchEvent(new CustomEvent('live', {detail: {name: 'log', data: {
			fresh: start === from, first: Math.max(0, to - start - 1000), settled: to - start, end: to - start,
			lines: Array.from({length: to - from}, (_, i) => ({n: from - start + i, html: prefix + (from + i)})),
		}}}))`)
	const state = `(rows => [rows.length, rows[0], rows.at(-1), box.scrollTop === 100 ? 'held' : 'moved',
		document.querySelector('.newer:not([hidden])')?.textContent, document.querySelectorAll('.gap').length].join())(` + rowsText + `)`
	for _, step := range []struct{ name, script, want string }{
		{"first reading", `lines(0, 0, 200)`, "200,0,199,moved,,0"},
		{"scrolled up", `box.scrollTop = 100; lines(0, 200, 237)`, "237,0,236,held,37 new lines ↓,0"},
		{"overlapping reading", `lines(50, 50, 240)`, "240,0,239,held,40 new lines ↓,0"},
		{"flood", `for (let n = 240; n < 5240; n += 500) { lines(50, n, n + 500); box.dispatchEvent(new Event('scroll')) }`, "3000,0,2999,held,5,040 new lines ↓,0"},
		{"back at the end", `document.querySelector('.newer').click()`, "1000,4240,5239,moved,,0"},
		{"another log", `lines(0, 0, 2, 'new ')`, "999,4243,new 1,moved,,1"},
	} {
		t.Log(step.name)
		tab.Exec(step.script)
		tab.Wait(state + " === " + quote(step.want))
	}
}
