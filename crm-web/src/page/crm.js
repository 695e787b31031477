// Keeps the page up to date, and makes it grey when that fails. All else works without this.
"use strict";

// The server gives a sign of life every two seconds.
const SILENCE_MS = 5000;
// The shortest time between two loads of a view.
const PACE_MS = 400;

// Logs in with the secret of a link, which is in the fragment so that no server logs it.
async function logIn(form) {
  const secret = location.hash.slice(1);
  if (secret) {
    history.replaceState(null, "", "/login");
    form.elements.secret.value = secret;
    form.submit();
    return;
  }
  const next = new URL(new URLSearchParams(location.search).get("next") || "/", location.origin);
  const known = await (await fetch("/login/state")).json();
  if (known && next.origin === location.origin && next.pathname !== "/login") {
    // Without the query, another site cannot lead a person to the preview of an action.
    location.replace(next.origin + next.pathname);
  }
}

// Replaces the content, and leaves the focus and the scrolled tables where they were.
function replace(main, fresh) {
  const focused = main.contains(document.activeElement) ? document.activeElement : null;
  const alike = () => [...main.querySelectorAll("a")].filter((link) => focused && link.href === focused.href);
  const place = alike().indexOf(focused);
  const scrolled = [...main.querySelectorAll(".table")].map((table) => table.scrollLeft);
  main.replaceChildren(...fresh.childNodes);
  main.querySelectorAll(".table").forEach((table, at) => {
    table.scrollLeft = scrolled[at] || 0;
  });
  if (alike()[place]) alike()[place].focus({ preventScroll: true });
}

function follow(main, banner) {
  const live = main.hasAttribute("data-live");
  const cluster = document.querySelector(".brand").textContent;
  let title = document.title;
  let shown = main.innerHTML;
  let currentAt = Date.now();
  let trouble = "";
  let loading = false;
  let wanted = false;
  let stream;

  function judge() {
    const age = Date.now() - currentAt;
    const stale = !document.hidden && (trouble !== "" || age > SILENCE_MS);
    document.body.classList.toggle("stale", stale);
    banner.hidden = !stale;
    // The title has the state, and a hidden tab hears of no change.
    document.title = stale || (live && document.hidden) ? cluster : title;
    const since = new Date(currentAt).toLocaleTimeString();
    const text = stale ? `Out of date since ${since}: ${trouble || "this node does not answer"}.` : "";
    // A screen reader reads the banner out after each change.
    if (banner.textContent !== text) banner.textContent = text;
  }

  function isCurrent() {
    currentAt = Date.now();
    trouble = "";
    judge();
  }

  async function load() {
    const reply = await fetch(location.pathname + location.search, {
      signal: AbortSignal.timeout(2 * SILENCE_MS),
    });
    if (reply.redirected || reply.status === 404) {
      location.reload();
    }
    const page = new DOMParser().parseFromString(await reply.text(), "text/html");
    const fresh = page.querySelector("main[data-live]");
    if (!fresh) {
      return;
    }
    // A person may be copying a command. A change of the state is shown all the same.
    const selecting = !getSelection().isCollapsed && page.title === title;
    if (fresh.innerHTML !== shown && !selecting) {
      shown = fresh.innerHTML;
      title = page.title;
      replace(main, fresh);
    }
    isCurrent();
  }

  async function catchUp() {
    while (wanted) {
      wanted = false;
      await load().catch(() => {
        trouble = "this node does not answer";
      });
      await new Promise((resolve) => setTimeout(resolve, PACE_MS));
    }
    loading = false;
  }

  function refresh() {
    if (!live) {
      isCurrent();
      return;
    }
    wanted = true;
    if (!loading) {
      loading = true;
      catchUp();
    }
  }

  // A browser has few connections to one server, so a hidden tab gives its stream up.
  function listen() {
    if (stream) stream.close();
    if (document.hidden) {
      return;
    }
    stream = new EventSource("/api/v1/events");
    stream.addEventListener("status", refresh);
    stream.addEventListener("tick", refresh);
    stream.addEventListener("stale", (event) => {
      trouble = JSON.parse(event.data).why;
      judge();
    });
  }

  // A stream that was refused stays closed, and one to a dead machine stays open.
  function revive() {
    if (document.hidden || Date.now() - currentAt <= SILENCE_MS) {
      return;
    }
    listen();
    if (live) {
      refresh();
    }
  }

  document.addEventListener("visibilitychange", listen);
  addEventListener("pagehide", () => stream && stream.close());
  setInterval(judge, 1000);
  setInterval(revive, SILENCE_MS);
  listen();
}

const loginForm = document.getElementById("login");
const staleBanner = document.getElementById("stale");
if (loginForm) {
  addEventListener("hashchange", () => logIn(loginForm));
  logIn(loginForm);
} else if (staleBanner) {
  follow(document.getElementById("main"), staleBanner);
}
