// Additions to mdBook's theme that need a script.
"use strict";

// A group in the navigation has no page, so a click on its name opens it.
document.getElementById("mdbook-sidebar")?.addEventListener("click", ({ target }) => {
  if (target instanceof Element && target.matches(".chapter-link-wrapper > span")) {
    target.parentElement?.querySelector("a.chapter-fold-toggle")?.dispatchEvent(new MouseEvent("click"));
  }
});

// On a narrow screen, site.css shows each row of a wide table as a list of labelled cells.
for (const table of document.querySelector("main")?.querySelectorAll("table") ?? []) {
  const labels = [...table.rows[0].cells].map((cell) => cell.textContent ?? "");
  table.classList.toggle("wide", labels.length > 2);
  for (const cell of table.querySelectorAll("td")) {
    cell.dataset.label = labels[cell.cellIndex];
  }
  // Only long code may break, so that names and flags stay whole.
  for (const code of table.querySelectorAll("code")) {
    code.classList.toggle("long", (code.textContent ?? "").length > 30);
  }
}
