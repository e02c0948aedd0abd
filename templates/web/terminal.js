// @ts-check
// The Log and Terminal tabs. The server renders the lines (package screen); this script shows them,
// and sends keys.

/**
 * @typedef {{first: number, settled: number, end: number, lines: {n: number, html: string}[]}} Frame
 * @typedef {{text: string, paste: boolean}} Input
 */

/** @param {string} selector */
const element = (selector) => /** @type {HTMLElement} */ (document.querySelector(selector));

const screen = element(".screen");
const box = element(".screen .scroller");
const list = element(".screen .rows");
const newer = element(".screen .newer");
const field = screen.querySelector("textarea"); // takes the keys of a running terminal

const LOG_LINES = 1000;
const MOST_LINES = 3000; // in the document, while the reader holds it still

/** @type {Map<number, Element>} The lines in the document, in order. */
const shown = new Map();
/** @type {Map<number, string>} Changes that wait for the reader. */
const waiting = new Map();
let first = 0;
let end = Number(list.dataset.end ?? 0);
let seen = end; // the end when the reader was last at the bottom
let following = true;
let painting = 0;
let restUntil = 0;
for (const [i, line] of [...list.children].entries()) shown.set(end - list.children.length + i, line);

const atBottom = () => box.scrollHeight - box.scrollTop - box.clientHeight < 8;

/** Returns the selection if it is in the lines. */
function selected() {
  const selection = getSelection();
  const range = selection?.rangeCount ? selection.getRangeAt(0) : null;
  return range && !range.collapsed && range.intersectsNode(list) ? range : null;
}

/**
 * Applies the waiting changes. For a reader who has scrolled up or selected text, nothing moves.
 * @param {boolean} [jump] go to the bottom in any case
 */
function paint(jump) {
  const range = selected();
  following = jump || (atBottom() && !range);
  for (const [n, line] of shown) {
    if (n >= end || (following && n < first)) {
      line.remove();
      shown.delete(n);
    }
  }
  for (const [n, html] of waiting) {
    let line = shown.get(n);
    if (n >= first && n < end) {
      if (line ? range?.intersectsNode(line) : !following && shown.size >= MOST_LINES) continue;
      if (!line) {
        line = list.appendChild(document.createElement("div"));
        if (shown.size && !shown.has(n - 1)) line.className = "gap";
        shown.set(n, line);
      }
      line.innerHTML = html;
    }
    waiting.delete(n);
  }
  if (following) {
    box.scrollTop = box.scrollHeight;
    seen = end;
  }
  const count = end - seen;
  newer.hidden = count <= 0;
  newer.textContent = `${count.toLocaleString("en")} new ${count === 1 ? "line" : "lines"} ↓`;
  // An input method shows its candidates at the field.
  const cursor = field && list.querySelector(".cursor");
  if (field && cursor instanceof HTMLElement) {
    const at = cursor.getBoundingClientRect();
    const origin = list.getBoundingClientRect();
    field.style.left = `${at.left - origin.left + list.offsetLeft}px`;
    field.style.top = `${at.top - origin.top}px`;
  }
}

/**
 * Paints a frame with the next refresh of the display, so that a slow browser skips frames.
 * @param {Frame} frame
 * @param {number} offset from the frame's line numbers to ours
 */
function take(frame, offset) {
  for (const line of frame.lines) waiting.set(line.n + offset, line.html);
  end = frame.end + offset;
  painting ||= requestAnimationFrame(paintUnlessResting);
}

/** Rests for as long as painting took, which leaves the browser time for keys. */
function paintUnlessResting() {
  const began = performance.now();
  painting = began < restUntil ? requestAnimationFrame(paintUnlessResting) : 0;
  if (painting) return;
  paint();
  restUntil = 2 * performance.now() - began;
}

/**
 * @template T
 * @param {string} name
 * @param {(data: T) => void} handle
 */
function on(name, handle) {
  document.addEventListener("live", (event) => {
    const detail = /** @type {CustomEvent} */ (event).detail;
    if (detail.name === name) handle(detail.data);
  });
}

function toBottom() {
  if (selected()) getSelection()?.removeAllRanges();
  paint(true);
}

newer.addEventListener("click", () => {
  toBottom();
  box.focus();
});
box.addEventListener("scroll", () => paint());
document.addEventListener("selectionchange", () => waiting.size && paint());
new ResizeObserver(() => paint(following)).observe(box);

/** Follows a log. Each reading starts with the last lines again, and is aligned with those shown. */
function log() {
  let offset = 0;
  let settled = Number(list.dataset.settled ?? 0);
  const parser = document.createElement("template");
  /** @param {string} html */
  const textOf = (html) => {
    parser.innerHTML = html;
    return parser.content.textContent;
  };

  /** @param {Frame} frame */
  function align(frame) {
    /** @type {(string | null | undefined)[]} */
    const old = [];
    for (let n = settled - 1; n >= first && (waiting.has(n) || shown.has(n)); n--) {
      const html = waiting.get(n);
      old.unshift(html === undefined ? shown.get(n)?.textContent : textOf(html));
    }
    if (!old.length) return settled;
    const now = frame.lines.map((line) => textOf(line.html));
    // A reading that lacks the unfinished last line starts one line earlier.
    for (let overlap = Math.min(old.length + 1, now.length); overlap > 0; overlap--) {
      const skipped = old.length - overlap;
      if (skipped < 0 && overlap < LOG_LINES) continue;
      if (old.every((text, i) => i < skipped || text === now[i - skipped])) return settled - overlap;
    }
    return end + 1; // another log, or lines are missing: leave a gap
  }

  on("log", (/** @type {Frame & {fresh: boolean}} */ frame) => {
    if (frame.fresh) {
      offset = align(frame) - frame.first;
      frame.lines = frame.lines.filter((line) => line.n + offset >= settled);
    }
    take(frame, offset);
    settled = frame.settled + offset;
    first = Math.max(first, frame.first ? frame.first + offset : end - LOG_LINES);
    document.querySelector(".screen .nothing")?.remove();
  });
}

/** Returns how many characters fit, and pads the screen so that it starts with a whole row. */
function measure() {
  const cell = element(".screen .ruler").getBoundingClientRect();
  const height = Math.floor(box.clientHeight / cell.height);
  list.style.paddingBottom = `${box.clientHeight - height * cell.height}px`;
  return { width: String(Math.floor(list.clientWidth / (cell.width / 10))), height: String(height) };
}

/** Gives a new terminal the size of the screen, and opens one for a user who came from this site. */
function starter() {
  /** @param {HTMLFormElement} form */
  const fill = (form) => {
    for (const [name, value] of Object.entries(measure())) {
      const input = form.elements.namedItem(name);
      if (input instanceof HTMLInputElement) input.value = value;
    }
  };
  document.addEventListener("submit", (event) => fill(/** @type {HTMLFormElement} */ (event.target)), true);
  const form = document.querySelector("form[data-start]");
  const [arrival] = /** @type {PerformanceNavigationTiming[]} */ (performance.getEntriesByType("navigation"));
  if (form instanceof HTMLFormElement && arrival?.type === "navigate" && document.referrer.startsWith(`${location.origin}/`)) {
    fill(form);
    form.submit();
  }
}

/** @type {Record<string, string>} The final byte of CSI, or its number before a tilde. */
const FUNCTION_KEYS = {
  ArrowUp: "A", ArrowDown: "B", ArrowRight: "C", ArrowLeft: "D", Home: "H", End: "F",
  Insert: "2", Delete: "3", PageUp: "5", PageDown: "6", F1: "P", F2: "Q", F3: "R", F4: "S",
  F5: "15", F6: "17", F7: "18", F8: "19", F9: "20", F10: "21", F11: "23", F12: "24",
};
const MAC = /Mac|iPhone|iPad/.test(navigator.userAgent);

/**
 * Returns what Ctrl makes of a character, or "".
 * @param {string} key
 */
function control(key) {
  if (/^[@-_a-z]$/.test(key)) return String.fromCharCode(key.charCodeAt(0) & 31);
  return { " ": "\0", 2: "\0", 6: "\x1e", "/": "\x1f", "?": "\x7f" }[key] ?? "";
}

/**
 * Encodes a key as xterm does. It returns "" for text, which arrives as an input event, and for
 * the browser's own keys.
 * @param {KeyboardEvent} event
 */
function encode(event) {
  const { key, shiftKey: shift, altKey: alt, ctrlKey: ctrl } = event;
  const escape = alt ? "\x1b" : "";
  const code = FUNCTION_KEYS[key];
  if (event.metaKey || (key === "Insert" && (shift || ctrl))) return "";
  if (code) {
    const modifiers = shift || alt || ctrl ? `;${1 + +shift + 2 * +alt + 4 * +ctrl}` : "";
    if (Number(code)) return `\x1b[${code}${modifiers}~`;
    if (modifiers) return `\x1b[1${modifiers}${code}`;
    return (key.startsWith("F") ? "\x1bO" : "\x1b[") + code;
  }
  if (key === "Tab") return ctrl ? "" : shift ? "\x1b[Z" : "\t";
  if (key === "Enter") return alt || ctrl ? `${escape}\r` : "";
  if (key === "Escape") return "\x1b";
  if (key === "Backspace") return escape + (ctrl ? "\b" : "\x7f");
  // AltGr, which Windows reports as Ctrl+Alt, and a Mac's Option key type characters.
  const composes = event.getModifierState("AltGraph") || (alt && (ctrl ? !/^[a-z]$/.test(key) : MAC));
  if (key.length !== 1 || composes) return "";
  if (!ctrl) return alt ? escape + key : "";
  // On a Cyrillic or Greek layout, Ctrl goes by the key's position.
  const latin = key > "~" && event.code.startsWith("Key") ? event.code.slice(3) : key;
  if (!MAC && (/^v$/i.test(latin) || (/^c$/i.test(latin) && selected()))) return "";
  return control(latin) && escape + control(latin);
}

/**
 * @param {HTMLTextAreaElement} keys
 * @param {string} address of the terminal's input
 */
function terminal(keys, address) {
  const ctrl = element(".screen [data-ctrl]");
  const problem = element(".screen .problem");
  const writer = crypto.getRandomValues(new Uint32Array(3)).join("-");
  /** @type {Input[]} */
  const queue = [];
  let sequence = 0;
  let sending = false;
  let escaped = false; // the last key was Esc, so Tab leaves

  /** @param {string} text */
  const complain = (text) => {
    problem.textContent = text;
    problem.hidden = !text;
  };

  /**
   * Posts one input until it is acknowledged. The server ignores a number that it has had.
   * @param {Input} input
   */
  async function post(input) {
    const query = new URLSearchParams({ writer, sequence: String(++sequence), paste: String(input.paste) });
    // Keys that are typed into a broken connection must not run minutes later.
    for (let failures = 0; failures < 10; ) {
      const patience = new AbortController();
      const timer = setTimeout(() => patience.abort(), 35_000);
      const options = { method: "POST", body: input.text, signal: patience.signal };
      const response = await fetch(`${address}&${query}`, { ...options, redirect: "manual" }).catch(() => null);
      clearTimeout(timer);
      if (response?.status === 204) return complain("");
      if (response?.status === 429) complain("Waiting for the program to read its input…");
      else if (response && response.status < 500) break;
      else complain(`Reconnecting (attempt ${++failures})…`);
      await new Promise((resolve) => setTimeout(resolve, 500));
    }
    queue.length = 0;
    complain("Your last input may not have arrived. If this continues, reload the page.");
  }

  /**
   * @param {string} text
   * @param {boolean} [paste]
   */
  async function send(text, paste = false) {
    if (!text || keys.disabled) return;
    if (new Blob([text]).size > Number(screen.dataset.maxInput)) {
      return complain("That is more than 1 MiB, so nothing was pasted. Use ciao exec -i for files.");
    }
    toBottom();
    const last = queue.at(-1);
    if (last && !last.paste && !paste) last.text += text;
    else queue.push({ text, paste });
    if (sending) return;
    sending = true;
    for (let input; (input = queue.shift()); ) await post(input);
    sending = false;
  }

  /** Sends what was typed, composed or dictated into the hidden field. */
  function flush() {
    let text = keys.value.replaceAll("\n", "\r");
    keys.value = "";
    keys.classList.remove("composing");
    if (text && ctrl.ariaPressed === "true") {
      text = (control(text.charAt(0)) || text.charAt(0)) + text.slice(1);
      ctrl.ariaPressed = "false";
    }
    if (text) escaped = false;
    send(text);
  }

  on("broken", () => {
    if (keys.disabled) return;
    keys.disabled = true;
    element("#terminal-bar").textContent = "The connection has ended.";
    complain("You can reconnect when the cluster answers again.");
  });

  const focus = () => keys.focus({ preventScroll: true });
  box.addEventListener("keydown", (event) => {
    if (event.isComposing || event.keyCode === 229) return;
    if (["Shift", "Control", "Alt", "AltGraph", "Meta"].includes(event.key)) return;
    const leaves = escaped && event.key === "Tab";
    escaped = event.key === "Escape";
    if (leaves) return;
    const { key, ctrlKey, metaKey, shiftKey } = event;
    if (ctrlKey && shiftKey && event.code === "KeyC") {
      event.preventDefault();
      navigator.clipboard.writeText(getSelection()?.toString() ?? "");
      return;
    }
    if (shiftKey && (key === "PageUp" || key === "PageDown")) {
      event.preventDefault();
      box.scrollBy(0, (key === "PageUp" ? -0.9 : 0.9) * box.clientHeight);
      return;
    }
    const text = encode(event);
    // Moving the focus would end the selection that is being copied.
    if (text || !((ctrlKey || metaKey) && selected())) focus();
    event.stopPropagation();
    if (text) event.preventDefault();
    send(text);
  });
  keys.addEventListener("beforeinput", (event) => {
    if (event.inputType === "deleteContentBackward" && !keys.value) send("\x7f"); // phones
  });
  keys.addEventListener("input", (event) => {
    if (!(/** @type {InputEvent} */ (event).isComposing)) flush();
  });
  keys.addEventListener("compositionstart", () => keys.classList.add("composing"));
  keys.addEventListener("compositionend", flush);
  box.addEventListener("paste", (event) => {
    event.preventDefault();
    focus();
    send(event.clipboardData?.getData("text/plain") ?? "", true);
  });
  box.addEventListener("click", () => selected() || focus());

  const row = element(".screen .keys");
  row.addEventListener("pointerdown", (event) => event.preventDefault()); // keeps the keyboard open
  row.addEventListener("click", (event) => {
    const button = /** @type {HTMLElement} */ (event.target).closest("button");
    if (!button) return;
    focus();
    if (button === ctrl) ctrl.ariaPressed = String(ctrl.ariaPressed !== "true");
    else if (button.value) send(encode(new KeyboardEvent("keydown", { key: button.value })));
    else navigator.clipboard.readText().then((text) => send(text, true), () => complain("The browser did not allow pasting."));
  });

  // Of two pages that show one terminal, the one that was last used sets its size.
  let resizing = 0;
  const resize = () => {
    clearTimeout(resizing);
    resizing = setTimeout(() => {
      const size = new URLSearchParams(measure());
      paint(following);
      fetch(`${address}&${size}`, { method: "POST", redirect: "manual" }).catch(() => {});
    }, 100);
  };
  if (!screen.classList.contains("console")) {
    new ResizeObserver(resize).observe(box);
    keys.addEventListener("focus", resize);
  }

  // A phone's keyboard covers the page without resizing it.
  visualViewport?.addEventListener("resize", () => {
    const covered = visualViewport && visualViewport.scale === 1 && visualViewport.height < innerHeight - 100;
    screen.style.maxHeight = covered ? `${(visualViewport?.height ?? 0) - 64}px` : "";
    if (covered && screen.contains(document.activeElement)) screen.scrollIntoView({ block: "start" });
  });
  focus();
}

// The server has replaced the screen with another one, such as that of a new terminal.
on("pieces", () => !screen.isConnected && document.querySelector(".screen") && document.dispatchEvent(new Event("reload")));
if (screen.classList.contains("log")) {
  log();
} else {
  on("screen", (/** @type {Frame} */ frame) => {
    take(frame, 0);
    first = frame.first;
  });
  starter();
  if (field) terminal(field, screen.dataset.input ?? "");
}
paint(true);
