// @ts-check
// Shows the progress of an image's upload. Without this script, the browser posts the same form.

const form = /** @type {HTMLFormElement} */ (document.getElementById("upload"));
const gauge = /** @type {HTMLElement} */ (document.getElementById("progress"));
const [step, amount] = gauge.children;
const bar = /** @type {HTMLProgressElement} */ (gauge.querySelector("progress"));
const button = /** @type {HTMLButtonElement} */ (form.querySelector("button"));

// For responses that are not a page, by status.
const reasons = new Map([
  [0, "The connection was lost during the upload; try again."],
  [401, "You are no longer logged in. Log in again in another tab, and then repeat the upload."],
  [413, "A proxy in front of the web UI refused a file of this size; use ciao create image."],
]);

/** @param {number} bytes */
function size(bytes) {
  return bytes < 2 ** 30 ? `${(bytes / 2 ** 20).toFixed(1)} MiB` : `${(bytes / 2 ** 30).toFixed(2)} GiB`;
}

/** @param {boolean} yes */
function busy(yes) {
  gauge.hidden = !yes;
  button.disabled = yes;
  window.onbeforeunload = yes ? (event) => event.preventDefault() : null;
}

/**
 * Shows a refusal in the form, which thus keeps the chosen file.
 * @param {XMLHttpRequest} request
 */
function refuse(request) {
  const problem = document.createElement("div");
  Object.assign(problem, { id: "problem", className: "callout bad", role: "alert" });
  problem.textContent =
    request.responseXML?.querySelector("#problem, main p")?.textContent ??
    reasons.get(request.status) ?? `The upload was refused with status ${request.status}; try again.`;
  form.prepend(problem);
  busy(false);
  button.focus();
}

/**
 * @param {string} address
 * @param {FormData | URLSearchParams} body
 * @param {(event: ProgressEvent) => void} [progress]
 * @returns {Promise<XMLHttpRequest>}
 */
function post(address, body, progress) {
  return new Promise((resolve) => {
    const request = new XMLHttpRequest();
    request.open("POST", address);
    request.responseType = "document";
    request.upload.onprogress = progress ?? null;
    request.onloadend = () => resolve(request);
    request.send(body);
  });
}

/** @param {ProgressEvent} event */
function show({ loaded, total }) {
  const text = loaded < total ? "Uploading" : "Checking the image";
  if (step.textContent !== text) step.textContent = text;
  amount.textContent = `${size(loaded)} of ${size(total)}`;
  bar.value = loaded / total;
}

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  document.getElementById("problem")?.remove();
  const whole = new FormData(form);
  const fields = new URLSearchParams();
  for (const [name, value] of whole) if (typeof value === "string") fields.append(name, value);
  step.textContent = "Starting";
  amount.textContent = "";
  bar.value = 0;
  busy(true);
  let request = await post(`${form.action}/check`, fields);
  if (request.status === 200) request = await post(`${form.action}?scripted`, whole, show);
  if (request.status !== 200 && request.status !== 201) return refuse(request);
  busy(false);
  location.assign(request.getResponseHeader("Location") ?? request.responseURL); // or the log-in page
});

// The file's name suggests the image's.
form.addEventListener("change", ({ target }) => {
  const file = /** @type {HTMLInputElement} */ (target).files?.[0];
  const name = /** @type {HTMLInputElement} */ (form.elements.namedItem("name"));
  if (!file || name.value) return;
  name.value = file.name.toLowerCase().replace(/\.[^.]*$/, "").replace(/[^a-z0-9.]+/g, "-").slice(0, 63).replace(/^[.-]+|[.-]+$/g, "");
});
