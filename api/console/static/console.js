// What must be live. Every page works without this file: it only fetches the page again and swaps parts of it.
//
//   <form data-live="ID ...">   swaps these parts, and the commands, while one types
//   <div id data-every="10">    swaps itself every so many seconds; with data-tail it gathers new rows instead

const byId = (id) => document.getElementById(id);
const date = { year: "numeric", month: "short", day: "numeric", timeZoneName: "short" };
const day = new Intl.DateTimeFormat(undefined, date);
const moment = new Intl.DateTimeFormat(undefined, { ...date, hour: "2-digit", minute: "2-digit", second: "2-digit", hourCycle: "h23" });

function localize(page) {
  for (const time of page.querySelectorAll("time")) {
    time.title = time.dateTime.replace("T", " ").replace("Z", " UTC");
    time.textContent = ("day" in time.dataset ? day : moment).format(new Date(time.dateTime));
  }
  return page;
}

// load returns this page as the node has it now. If it gets anything else it says so, and returns nothing.
async function load(address, options = {}) {
  let page;
  try {
    const signal = AbortSignal.any([AbortSignal.timeout(15000), options.signal].filter(Boolean));
    const answer = await fetch(address, { ...options, signal });
    page = new DOMParser().parseFromString(await answer.text(), "text/html");
  } catch {
    if (options.signal?.aborted) return;
  }
  const same = page?.body.dataset.page === document.body.dataset.page;
  byId("offline").hidden = same;
  if (same) return localize(page);
}

// swap keeps the element itself, so that screen readers announce what changes in it.
function swap(page, id) {
  const old = byId(id), fresh = page.getElementById(id);
  if (old && fresh && old.innerHTML !== fresh.innerHTML) old.replaceChildren(...fresh.childNodes);
}

function gather(page, rows) {
  const fresh = page.getElementById(rows.id);
  byId("offline").hidden = Boolean(fresh);
  if (!fresh) return;
  swap(page, "silent");
  if (Number(fresh.dataset.oldest) > Math.max(0, rows.dataset.newest)) byId("gap").hidden = false;
  rows.dataset.newest = fresh.dataset.newest;
  for (const row of [...fresh.rows].filter((row) => row.id && !byId(row.id))) {
    rows.querySelector("tr:not([id])")?.remove();
    row.classList.add("fresh");
    rows.insertBefore(row, [...rows.rows].find((old) => Number(old.dataset.at) < Number(row.dataset.at)) ?? null);
  }
  while (rows.rows.length > 500) rows.deleteRow(-1);
}

for (const form of document.querySelectorAll("form[data-live]")) {
  let pause, running;
  const update = async () => {
    const fields = new URLSearchParams(new FormData(form)), { signal } = (running = new AbortController());
    const page = await (form.method === "post" ? load(location.href, { method: "POST", body: fields, signal }) : load(`?${fields}`, { signal }));
    if (!page) return;
    for (const id of ["same", ...form.dataset.live.split(" ")]) swap(page, id);
    if (form.method === "get") history.replaceState(null, "", `?${fields}`);
  };
  form.addEventListener("input", () => {
    clearTimeout(pause);
    running?.abort();
    pause = setTimeout(update, 200);
  });
}

// Back restores the draft of a policy, but not the hidden field that says which document the draft is based on.
for (const was of document.querySelectorAll("form[data-live] [name=was]")) {
  if (history.state && performance.getEntriesByType("navigation")[0].type === "back_forward") was.value = history.state;
  was.form.addEventListener("input", () => history.replaceState(was.value, ""), { once: true });
}

document.querySelectorAll("[data-every]").forEach(async (part) => {
  for (;;) {
    await new Promise((done) => setTimeout(done, part.dataset.every * 1000));
    const page = !document.hidden && (await load(location.href));
    if (!page) continue;
    if ("tail" in part.dataset) gather(page, part);
    else if (!part.contains(document.activeElement) && getSelection().isCollapsed) swap(page, part.id);
  }
});

// People type times in the browser's zone, and the address has them in UTC, so that a link means the same everywhere.
const withoutZone = (time) => time.toISOString().slice(0, 19);
for (const field of document.querySelectorAll("[type=datetime-local]")) {
  const given = field.defaultValue, time = new Date(`${given}Z`);
  if (given) field.value = withoutZone(new Date(time - time.getTimezoneOffset() * 60000));
  const shown = field.value;
  field.labels[0].querySelector("[data-zone]").textContent = moment.resolvedOptions().timeZone;
  field.form.addEventListener("formdata", ({ formData }) => {
    // An hour repeats when summer time ends, so a time that nobody has changed is not converted back.
    if (field.value === shown) formData.set(field.name, given);
    else if (Date.parse(field.value)) formData.set(field.name, withoutZone(new Date(field.value)));
  });
}

addEventListener("click", async (event) => {
  const { target } = event;
  if (target.matches("[data-print]")) print();
  if (target.matches("[data-line]")) {
    event.preventDefault();
    const area = target.closest("form").elements.document, all = area.value.split("\n");
    const lines = all.slice(0, Math.max(1, target.dataset.line)), end = lines.join("\n").length;
    area.focus();
    area.setSelectionRange(end - lines.at(-1).length, end);
    area.scrollTop = (area.scrollHeight * lines.length) / all.length - area.clientHeight / 2;
  }
  if (target.matches("[data-copy]")) {
    try {
      await navigator.clipboard.writeText(target.previousElementSibling.textContent);
      target.textContent = "Copied";
      setTimeout(() => (target.textContent = "Copy"), 1500);
    } catch {
      getSelection().selectAllChildren(target.previousElementSibling); // the keyboard can still copy it
    }
  }
});

// A browser may keep a page that it leaves, to come back to it.
addEventListener("pagehide", () => {
  for (const secret of document.querySelectorAll("[data-secret]")) secret.remove();
  for (const field of document.querySelectorAll("[type=password], textarea[data-fleeting]")) field.value = field.defaultValue = "";
});

// The form that made the shares had the init token: it does not stay in the history.
if (document.querySelector("[name=show][value='0']")) history.replaceState(null, "", location.pathname);

// A form that carried or revealed a secret does not stay there either, so reloading or going back does not repeat it.
if (document.querySelector("[data-fleeting]")) {
  history.replaceState(null, "", location.href);
  addEventListener("pageshow", ({ persisted }) => persisted && location.reload());
}

localize(document);
