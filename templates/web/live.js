// @ts-check
// Keeps the page current (cluster/web/internal/live). Everything but terminals also works without it.

const main = /** @type {HTMLElement} */ (document.querySelector("main"));
const offline = document.getElementById("offline");
/** @type {Intl.DateTimeFormatOptions} */
const timeParts = { month: "short", day: "numeric", hour: "numeric", minute: "2-digit", timeZoneName: "short" };
const thisYear = new Intl.DateTimeFormat(undefined, { ...timeParts, second: "2-digit" });
const otherYear = new Intl.DateTimeFormat(undefined, { ...timeParts, year: "numeric" });

const failed = document.getElementById("error"); // this page lacks the real one's navigation and scripts

let version = main.dataset.live; // of what the page shows; undefined if it has no stream
let query = location.search;
/** @type {EventSource | WebSocket | undefined} */
let stream;
let answered = false;
// A browser opens only six HTTP/1.1 connections to a server, but WebSockets do not count.
const [arrival] = /** @type {PerformanceNavigationTiming[]} */ (performance.getEntriesByType("navigation"));
let socket = arrival?.nextHopProtocol === "http/1.1" && sessionStorage.socket !== "blocked";
let retry = 0;
let typing = 0;
let edited = false; // a form has text that a reload would discard
let leftAt = -Infinity; // when the last navigation away from this page began

/**
 * An option is known by its value, so that a new one above it cannot change what is selected.
 * @param {Node} node
 */
function keyOf(node) {
  if (node instanceof HTMLOptionElement) return node.value;
  if (node instanceof HTMLOptGroupElement) return node.label;
  return (node instanceof Element && node.getAttribute("id")) || "";
}

/**
 * Makes old look like fresh. Nodes stay in place, and with them focus, input and scrolling.
 * @param {Node} old
 * @param {Node} fresh
 */
function merge(old, fresh) {
  if (!(old instanceof Element && fresh instanceof Element)) {
    if (old.nodeValue !== fresh.nodeValue) old.nodeValue = fresh.nodeValue;
    return;
  }
  if (fresh.hasAttribute("data-same")) return;
  for (const { name } of [...old.attributes]) {
    if (!fresh.hasAttribute(name) && name !== "open" && name !== "aria-busy") old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value && name !== "open") old.setAttribute(name, value);
  }
  if (fresh.hasAttribute("data-own")) return; // another source fills it
  const unused = [...old.childNodes];
  const children = [...fresh.childNodes].map((node) => {
    const i = unused.findIndex((other) => other.nodeName === node.nodeName && keyOf(other) === keyOf(node));
    if (i < 0) return node;
    merge(unused[i], node);
    return unused.splice(i, 1)[0];
  });
  for (const node of unused) node.remove();
  let next = old.firstChild;
  for (const node of children) {
    // Text moves instead of elements, which would lose their state.
    while (node instanceof Element && node.parentNode === old && next instanceof Text) next = next.nextSibling;
    if (node === next) next = node.nextSibling;
    else old.insertBefore(node, next);
  }
}

/** @param {ParentNode} root */
function localize(root) {
  for (const time of root.querySelectorAll("time")) {
    const date = new Date(time.dateTime);
    time.textContent = (date.getFullYear() === new Date().getFullYear() ? thisYear : otherYear).format(date);
  }
}

/** @param {string} html */
function apply(html) {
  const template = document.createElement("template");
  template.innerHTML = html;
  localize(template.content);
  const fresh = template.content.firstElementChild;
  const old = document.getElementById(fresh?.getAttribute("id") ?? "");
  const focused = document.activeElement;
  if (old && fresh) merge(old, fresh);
  // Sorting may have moved it.
  if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({ preventScroll: true });
}

/** @param {string} why the page is not current, or "" if it is */
function stale(why) {
  if (!offline) return;
  const text = why && `This page is not current: ${why}.`;
  offline.hidden = !why;
  if (offline.textContent !== text) offline.textContent = text;
}

// A reload cancels a pending navigation, such as the log-out that has just ended this page's stream.
// So it waits for the navigation, but not forever: a download never replaces the page.
function reload() {
  const wait = leftAt + 15000 - performance.now();
  if (wait > 0) setTimeout(reload, wait);
  else location.reload();
}

const NO_SERVER = "the web server is not answering";

// The server sends an event every second. A connection that stays silent is replaced.
function expectEvent() {
  clearTimeout(retry);
  retry = setTimeout(() => {
    stale(NO_SERVER);
    retry = setTimeout(reconnect, 15000);
  }, 3000);
}

/** @param {MessageEvent<string>} event */
function receive(event) {
  const [name, data] = JSON.parse(event.data);
  answered = true;
  expectEvent();
  if (name === "pieces" && failed) return reload();
  if (name === "pieces") data.forEach(apply);
  if (name === "online") stale(data ? "" : "the cluster is not answering");
  if (name === "end") {
    version = undefined;
    stale("");
    connect();
  }
  if (name === "reload") {
    disconnect();
    if (!edited) reload();
    else stale(data ? "your session has ended. Log in again in another tab" : "reload it");
  }
  document.dispatchEvent(new CustomEvent("live", { detail: { name, data } }));
}

function disconnect() {
  clearTimeout(retry);
  if (stream) Object.assign(stream, { onerror: null, onclose: null }).close();
}

function connect() {
  disconnect();
  if (version === undefined || document.hidden) return;
  const parameters = new URLSearchParams(query);
  parameters.set("live", version);
  parameters.set("tenant-id", main.dataset.tenant ?? "");
  version = "";
  answered = false;
  const address = `${location.origin}${location.pathname}?${parameters}`;
  stream = socket ? new WebSocket(address.replace("http", "ws")) : new EventSource(address);
  Object.assign(stream, { onopen, onmessage: receive, onerror: onclose, onclose });
  expectEvent();
}

// After a failed WebSocket, an EventSource tells an outage from a proxy that blocks WebSockets.
function reconnect() {
  if (!answered && !socket) stale(NO_SERVER);
  socket &&= answered;
  connect();
}

function onopen() {
  const back = !socket && sessionStorage.socket === "open";
  sessionStorage.socket = socket ? "open" : back ? "" : "blocked";
  socket ||= back;
  if (back) connect();
}

function onclose() {
  disconnect();
  retry = setTimeout(reconnect, offline?.hidden ? 500 : 2000);
}

document.addEventListener("visibilitychange", connect);
document.addEventListener("reload", reload); // for the page's other scripts
addEventListener("beforeunload", () => {
  leftAt = performance.now();
});
addEventListener("pagehide", disconnect);
addEventListener("pageshow", (event) => {
  for (const busy of document.querySelectorAll("[aria-busy]")) busy.removeAttribute("aria-busy");
  if (event.persisted) connect();
});

// Filters apply while one types, and forms update the command that they show.
document.addEventListener("input", ({ target }) => {
  const field = /** @type {HTMLInputElement} */ (target);
  const form = field.form;
  edited ||= form?.getAttribute("method") === "post" && field.type !== "checkbox";
  if (form && field.matches("[data-tick-all]")) {
    for (const box of form.querySelectorAll("input")) if (box.matches("tbody [type=checkbox]")) box.checked = field.checked;
  }
  if (!form?.matches("[data-filter], [data-preview]")) return;
  clearTimeout(typing);
  typing = setTimeout(() => {
    const filter = form.matches("[data-filter]");
    const parameters = new URLSearchParams();
    for (const [name, value] of new FormData(form)) {
      if (form.querySelector(`[name="${name}"][data-private]`)) {
        if (`${value}`.trim()) parameters.append("withheld", name); // an address must hold no secret
      } else if (value || !filter) parameters.append(name, `${value}`);
    }
    query = `${parameters}` && `?${parameters}`;
    if (filter) history.replaceState(null, "", location.pathname + query);
    connect();
  }, 150);
});

// A double click must not send a form twice.
document.addEventListener("submit", (event) => {
  const form = /** @type {HTMLFormElement} */ (event.target);
  if (form.getAttribute("method") !== "post" || event.defaultPrevented) return;
  if (form.querySelector("[aria-busy]")) return event.preventDefault();
  event.submitter?.setAttribute("aria-busy", "true");
  setTimeout(() => event.submitter?.removeAttribute("aria-busy"), 15000);
});

document.addEventListener("click", async ({ target }) => {
  const button = /** @type {Element} */ (target).closest("[data-copy]");
  if (!button) return;
  await navigator.clipboard.writeText(button.getAttribute("data-copy") ?? "");
  button.classList.add("done");
  setTimeout(() => button.classList.remove("done"), 1500);
});

document.addEventListener("keydown", (event) => {
  const editing = /** @type {Element} */ (event.target).closest("input:not([type=checkbox]), textarea, select");
  if (event.key !== "/" || editing || event.ctrlKey || event.metaKey || document.documentElement.dataset.shortcuts === "off") return;
  const field = main.querySelector("[type=search]") ?? document.querySelector("[type=search]");
  if (field instanceof HTMLInputElement) {
    event.preventDefault();
    field.focus();
  }
});

localize(document);
addEventListener("DOMContentLoaded", connect); // after the scripts that listen to the stream have run
