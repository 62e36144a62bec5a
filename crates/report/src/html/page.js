const all = (selector, within = document) => [...within.querySelectorAll(selector)];
const filter = document.querySelector(".filter"), rows = all(".row");

function applyFilter() {
  const { outcome } = filter.querySelector("[aria-pressed=true]").dataset;
  const words = filter.querySelector("input").value.toLowerCase().split(/\s+/);
  for (const row of rows) {
    const text = [row.parentElement.firstElementChild, ...all(":scope > summary > *, h4", row)].map((part) => part.textContent).join(" ").toLowerCase();
    const matches = (!outcome || row.classList.contains(outcome)) && words.every((word) => text.includes(word));
    row.classList.toggle("filtered", !matches);
  }
  for (const group of all(".group")) group.classList.toggle("filtered", !group.querySelector(".row:not(.filtered)"));
  const shown = all(".row:not(.filtered)").length;
  filter.querySelector("output").textContent = shown === rows.length ? "" : `${shown} of ${rows.length} shown`;
}

function chooseOutcome(chosen) {
  for (const button of all("[aria-pressed]", filter)) button.setAttribute("aria-pressed", button === chosen);
  applyFilter();
}

function reveal(hash) {
  const target = document.getElementById(hash.slice(1));
  if (!target) return;
  if (target.closest(".filtered")) {
    filter.querySelector("input").value = "";
    chooseOutcome(filter.querySelector("[aria-pressed]"));
  }
  for (let fold = target.closest("details"); fold; fold = fold.parentElement.closest("details")) fold.open = true;
  const row = target.closest(".row");
  (row ?? target).scrollIntoView();
  row?.querySelector("summary").focus({ preventScroll: true });
}

if (filter) {
  filter.hidden = false;
  filter.querySelector("input").addEventListener("input", applyFilter);
  for (const button of all("[aria-pressed]", filter)) button.addEventListener("click", () => chooseOutcome(button));
  filter.querySelector(".unfold").addEventListener("click", ({ target }) => {
    const open = target.classList.toggle("unfolded");
    for (const row of all(".row:not(.filtered)")) row.open = open;
    target.textContent = open ? "Fold all" : "Unfold all";
  });
}
// A link to the current address causes no hashchange.
addEventListener("click", ({ target }) => target.closest("a")?.hash === location.hash && reveal(location.hash));
addEventListener("hashchange", () => reveal(location.hash));
reveal(location.hash);
