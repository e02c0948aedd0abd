//go:build browser

package browsertest

import (
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// Keys for [Tab.Press].
const (
	Enter  = kb.Enter
	Escape = kb.Escape
	Down   = kb.ArrowDown
)

// control returns a JavaScript expression for the first visible control with a name, or undefined.
// The name is the control's text, label or aria-label, or else a CSS selector. Controls in <main>
// come first, and a whole name wins over a prefix.
func control(name string) string {
	return `(name => {
		const usable = e => e.checkVisibility() && !e.disabled
		const names = e => [e.ariaLabel, e.innerText, ...[...e.labels ?? []].map(l => l.innerText)]
			.map(text => (text ?? '').replace(/\s+/g, ' ').trim())
		const all = ['main ', ''].flatMap(scope =>
			[...document.querySelectorAll(scope + ':is(a[href], button, input, select, textarea, summary)')]).filter(usable)
		return all.find(e => names(e).includes(name)) ?? all.find(e => names(e).some(text => text.startsWith(name)))
			?? [...document.querySelectorAll(name)].find(usable)
	})(` + quote(name) + `)`
}

// Click waits for a control that nothing covers, and clicks it with the mouse. The name is its
// text, label or aria-label, or a CSS selector.
func (tab *Tab) Click(name string) {
	tab.t.Helper()
	at := poll[[2]float64](tab, "a clickable "+name, `(e => {
		e.scrollIntoViewIfNeeded()
		const box = e.getClientRects()[0], x = box.x + box.width / 2, y = box.y + box.height / 2
		const hit = document.elementFromPoint(x, y)
		return e.contains(hit) || hit.closest('label')?.control === e ? [x, y] : null
	})(`+control(name)+`)`)
	run(tab, chromedp.MouseClickXY(at[0], at[1]))
	tab.Wait("true")
}

// Fill clicks a field and replaces its text.
func (tab *Tab) Fill(name, text string) {
	tab.t.Helper()
	tab.Click(name)
	tab.Exec("document.activeElement.select()")
	tab.Paste(text)
}

// Paste inserts text at the focus, without key events.
func (tab *Tab) Paste(text string) {
	tab.t.Helper()
	call(tab, input.InsertText, input.InsertTextParams{Text: text})
}

// Press types keys.
func (tab *Tab) Press(keys string) {
	tab.t.Helper()
	for _, key := range keys {
		tab.press(key)
	}
	tab.Wait("true")
}

// press sends the character with the key-down event, as a keyboard does. chromedp.KeyEvent sends it
// separately, so it is typed even if the page has prevented that.
func (tab *Tab) press(key rune) {
	tab.t.Helper()
	events := kb.Encode(key)
	if len(events) == 3 {
		events[0].Text, events[0].UnmodifiedText = events[1].Text, events[1].UnmodifiedText
	}
	call(tab, input.DispatchKeyEvent, *events[0])
	call(tab, input.DispatchKeyEvent, *events[len(events)-1])
}

// PressCtrl types a key while Ctrl is held.
func (tab *Tab) PressCtrl(key string) {
	tab.t.Helper()
	run(tab, chromedp.KeyEvent(key, chromedp.KeyModifiers(chromedp.ModifierCtrl)))
}

// TabTo presses Tab until a control has the focus.
func (tab *Tab) TabTo(name string) {
	tab.t.Helper()
	poll[bool](tab, "a control "+name, control(name)+" ? true : null")
	for range 200 {
		if Eval[bool](tab, "document.activeElement === "+control(name)) {
			return
		}
		tab.press('\t')
	}
	tab.t.Fatalf("the Tab key does not reach %q", name)
}

// Choose selects a file in a file input.
func (tab *Tab) Choose(selector, file string) {
	tab.t.Helper()
	run(tab, chromedp.SetUploadFiles(chromedp.CSS(selector), []string{file}))
}
