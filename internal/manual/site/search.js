// Ranks the results of mdBook's search. mdBook's own ranking finds either all words or any, and
// cannot weigh pages. This file uses its index, which has an entry for each section, and its form.
"use strict";

(() => {
  const fieldWeights = { title: 4, breadcrumbs: 3, body: 1 };
  const similarWeight = 0.5; // of a synonym, or of a longer word that begins with the typed one
  const sectionsPerPage = 2;
  const beforeDevelop = 5; // results from users' pages that precede any from contributors' pages
  const fillers = new Set(["view", "see", "find", "want", "need", "happen"]); // in addition to the stop words
  const synonyms = [
    "delete remove destroy", "folder directory", "resize grow enlarge", "dead died", "https tls ssl",
    "container instance", "node machine server", "env environment", "cron schedule", "add join",
  ].map((group) => group.split(" ").map(elasticlunr.stemmer));

  /** @type {Set<string>} */
  const accepted = new Set(); // the indexed words that count for the last query
  /** @type {{index: SearchIndex, ranked: Result[]}} */
  let last; // the index and the results of the last query

  // These pages mention every subject, and explain none.
  const isListing = (/** @type {string} */ page) => page.startsWith("reference/") || page === "CHANGELOG.html";
  const isDevelop = (/** @type {string} */ page) => page.startsWith("develop/") || page === "CONTRIBUTING.html";
  const pageOf = (/** @type {string | number} */ ref) => window.search.doc_urls[Number(ref)].split("#")[0];

  // terms returns the stems of a text's words, without stop words.
  /** @type {(index: SearchIndex, text: string) => string[]} */
  const terms = (index, text) => [...new Set(index.pipeline.run(elasticlunr.tokenizer(text)))].filter((term) => term && !fillers.has(term));

  // variants returns the indexed words that count for a term. A short word is not taken as the
  // beginning of another, as "add" of "address", unless it is unknown.
  /** @param {SearchIndex} index @param {string} term */
  function variants(index, term) {
    const { title, body } = index.index;
    const expands = term.length >= 5 || body.getDocFreq(term) === 0;
    const longer = expands ? [...title.expandToken(term), ...body.expandToken(term)] : [];
    return new Set([term, ...longer, ...synonyms.find((group) => group.includes(term)) ?? []]);
  }

  // frequencies maps each section with any of the words to their weighted frequency, as in BM25F.
  /** @param {SearchIndex} index @param {string} term @param {Set<string>} words */
  function frequencies(index, term, words) {
    const found = new Map();
    for (const [field, weight] of Object.entries(fieldWeights)) {
      for (const word of words) {
        for (const [ref, { tf }] of Object.entries(index.index[field].getDocs(word))) {
          // The index has the square root of the count.
          const count = field === "body" ? tf * tf / (0.5 + index.documentStore.getFieldLength(ref, field) / 150) : 1;
          found.set(ref, (found.get(ref) ?? 0) + (word === term ? 1 : similarWeight) * weight * count);
        }
      }
    }
    return found;
  }

  // matches returns the sections with any word of the query. Those on pages with all words come
  // first. A word that no page has is ignored.
  /** @param {SearchIndex} index @param {string} query */
  function matches(index, query) {
    /** @type {Map<string, Result>} */
    const results = new Map();
    const pagesByTerm = [];
    accepted.clear();
    for (const term of terms(index, query)) {
      const words = variants(index, term);
      const found = frequencies(index, term, words);
      const rarity = Math.log(1 + index.documentStore.length / found.size);
      for (const [ref, frequency] of found) {
        const result = results.get(ref) ?? { ref, doc: index.documentStore.getDoc(ref), page: pageOf(ref), score: 0, complete: false };
        result.score += rarity * frequency / (frequency + 3);
        results.set(ref, result);
      }
      words.forEach((word) => accepted.add(word));
      pagesByTerm.push(new Set([...found.keys()].map(pageOf)));
    }
    for (const result of results.values()) {
      result.complete = pagesByTerm.every((pages) => pages.size === 0 || pages.has(result.page));
      result.score *= bonus(index, result, query.toLowerCase());
    }
    favourHomes([...results.values()]);
    return [...results.values()].sort((a, b) => Number(b.complete) - Number(a.complete) || b.score - a.score);
  }

  // favourHomes raises the sections of pages that are about the subject, rather than mention it.
  /** @param {Result[]} results */
  function favourHomes(results) {
    const means = new Map();
    const sections = new Map();
    window.search.doc_urls.forEach((_, ref) => sections.set(pageOf(ref), (sections.get(pageOf(ref)) ?? 0) + 1));
    for (const { page, score } of results) {
      means.set(page, (means.get(page) ?? 0) + score / (sections.get(page) + 2)); // so that a tiny page does not win
    }
    results.forEach((result) => { result.score += means.get(result.page); });
  }

  // bonus favours a heading that has no other words than the query, and a phrase or flag as typed.
  // A listing ranks lower, except where the query is a flag, or a heading such as a command's name.
  /** @param {SearchIndex} index @param {Result} result @param {string} query */
  function bonus(index, { doc, page }, query) {
    const heading = terms(index, doc.title);
    const share = heading.filter((term) => accepted.has(term)).length / Math.max(heading.length, 1);
    const phrase = /[ -]/.test(query) && (doc.title + " " + doc.body).toLowerCase().includes(query);
    const named = phrase && doc.title.toLowerCase() === query;
    const listing = named ? 1.5 : query.startsWith("--") ? 1 : 0.6;
    return (1 + share / 3) * (phrase ? 1.3 : 1) * (isListing(page) ? listing : 1);
  }

  elasticlunr.Index.prototype.search = function (/** @type {string} */ query) {
    const shown = new Map();
    const results = matches(this, query.replace(/\broll(ing|ed)? back\b/gi, "rollback")).filter(({ page }) => {
      shown.set(page, (shown.get(page) ?? 0) + 1);
      return shown.get(page) <= sectionsPerPage;
    });
    const users = results.filter(({ page }) => !isDevelop(page));
    const first = users.splice(0, Math.max(beforeDevelop, users.filter((result) => result.complete).length));
    const develop = results.filter(({ page }) => isDevelop(page));
    const ranked = [...first, ...develop.filter((result) => result.complete), ...users, ...develop.filter((result) => !result.complete)];
    last = { index: this, ranked };
    return ranked;
  };

  // excerpt returns the words of a section around its first match, with the matches emphasized.
  /** @param {SearchIndex} index @param {string} body */
  function excerpt(index, body) {
    const words = body.split(/\s+/);
    const isMatch = (/** @type {string} */ word) => terms(index, word).some((term) => accepted.has(term));
    const first = words.findIndex(isMatch);
    const start = first < 20 ? 0 : first - 8;
    return words.slice(start, start + 30).flatMap((word) => [
      isMatch(word) ? Object.assign(document.createElement("em"), { textContent: word }) : word, " ",
    ]);
  }

  // For a question, mdBook would emphasize every word that begins with "a" or "I", in the excerpts
  // and on the page.
  const list = /** @type {HTMLElement} */ (document.getElementById("mdbook-searchresults"));
  new MutationObserver(() => {
    [...list.children].forEach((item, i) => {
      const link = /** @type {HTMLAnchorElement} */ (item.querySelector("a"));
      const url = new URL(link.href);
      const words = (url.searchParams.get("highlight") ?? "").split(" ").filter((word) => word.length > 2 && terms(last.index, word).length > 0);
      url.search = words.length > 0 ? "highlight=" + encodeURIComponent(words.join(" ")) : "";
      link.href = url.href;
      item.querySelector(".teaser")?.replaceChildren(...excerpt(last.index, last.ranked[i].doc.body));
    });
  }).observe(list, { childList: true });

  // mdBook searches only when a key is released, and so would miss pasted or dictated text.
  const bar = /** @type {HTMLInputElement} */ (document.getElementById("mdbook-searchbar"));
  bar.placeholder = "Search the manual";
  bar.addEventListener("input", () => bar.dispatchEvent(new KeyboardEvent("keyup")));
})();
