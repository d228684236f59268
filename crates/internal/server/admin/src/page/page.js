// The admin page. It follows tables.js in one inline module.
// What comes from a peer (names in certificates, methods, addresses) is written as text only: never as markup.
(() => {
  const $ = (id) => document.getElementById(id);
  const rows = (id, items, key, cells) => fillTable(id, { heads: [], key, cells }, items);

  const killer = (row, conn) => {
    if (row.querySelector("button")) return;
    const button = document.createElement("button");
    button.type = "button";
    button.className = "danger";
    button.textContent = "End";
    button.setAttribute("aria-label", "Kill connection " + conn.id + " from " + conn.peer);
    button.addEventListener("click", () => ask(conn));
    row.appendChild(document.createElement("td")).appendChild(button);
  };

  // A member's tags are of its own choice.
  const roles = new Map([["consul", "server"], ["node", "client"]]);
  const memberCells = (member) => [
    cell(member.name, "theirs"),
    cell(member.address, "theirs"),
    { ...cell(member.status, "theirs", span(member.since_ms)), state: member.status },
    cell(roles.get(member.tags.role) || "unknown"),
    cell(member.tags.dc || "–", "theirs"),
    cell((member.tags.build || "–").split(":")[0], "theirs"), // the revision follows
    cell(member.why.join(" ") || "–", "words theirs"),
  ];

  const known = (n) => (n === null ? "–" : whole.format(n));
  const showRaft = (raft) => {
    write($("raft-role"), raft.role);
    write($("raft-term"), whole.format(raft.term));
    for (const name of ["last", "commit", "applied", "snapshot"]) write($("raft-" + name), whole.format(raft[name + "_index"]));
    $("peers-note").hidden = raft.role === "Leader" || raft.peers.length < 2;
    rows("peers", raft.peers, (peer) => peer.id, (peer) => {
      const state = peer.is_leader ? "leader" : peer.lags ? "lags" : "follower";
      const lag = peer.lags ? "number bad" : "number";
      return [
        cell((peer.name || peer.id) + (peer.id === raft.id ? " (this one)" : ""), "theirs"),
        cell(peer.address, "minor theirs"),
        { ...cell(state), state },
        cell(peer.is_voter ? "yes" : "no"),
        number(known(peer.index)),
        cell(known(peer.behind), lag),
        cell(peer.last_contact_ms === 0 ? "now" : ms(peer.last_contact_ms), lag),
      ];
    });
  };

  let shown = null;
  const show = (now) => {
    shown = now;
    const server = now.server;
    write($("who"), [server.node, server.datacenter, server.rpc_address, "version " + server.version, "up " + span(server.up_ms)].join(" · "));
    document.title = server.node + " · proconsul";

    showPort(now, $("ordinary").checked, { ...CONNS, heads: [...CONNS.heads, ["action"]], decorate: killer });
    write($("tile-health"), now.health.ok ? "good" : now.health.detail);
    $("tile-health").className = now.health.ok ? "good" : "bad";

    $("raft").hidden = !now.raft;
    if (now.raft) showRaft(now.raft);

    for (const route of now.routes) {
      const live = $("live-" + route.label);
      if (live) {
        write(live, route.live ? whole.format(route.live) : "");
        live.classList.toggle("on", route.live > 0);
      }
    }
    const members = now.members || []; // without gossip there are none
    $("gossip").hidden = !now.members;
    rows("members", members, (member) => member.name, memberCells);
    write($("members-note"), now.members_total > members.length ? "Of " + whole.format(now.members_total) + ", these " + members.length + " need attention first; proconsul members lists all." : "");
  };

  $("ordinary").addEventListener("change", () => shown && show(shown));

  // Updates, as long as somebody looks.
  let source = null;
  let paused = false;
  let last = 0;
  const link = (how, text) => {
    if ($("link").className !== how) $("link").className = how;
    write($("link-text"), text);
  };
  const stop = () => {
    if (source) source.close();
    source = null;
  };
  const update = (snapshot) => {
    last = Date.now();
    show(snapshot);
    $("login").hidden = true;
    link("live", "live");
  };

  // An EventSource can neither send a token nor tell why it was refused, so a page that needs a token polls.
  let aclToken = "";
  const poll = () => {
    let timer = 0;
    const own = { close: () => clearTimeout(timer) };
    const once = async () => {
      let [status, text] = [0, ""];
      try {
        const answer = await fetch("/v1/snapshot", { headers: { "X-Proconsul-Token": aclToken } });
        [status, text] = [answer.status, await answer.text()];
      } catch (error) {
        // Reported below, as a lost connection.
      }
      if (source !== own) return;
      if (status === 403) {
        stop();
        link("lost", "needs a token");
        write($("login-why"), text);
        $("login").hidden = false;
        return;
      }
      timer = setTimeout(once, 1000);
      if (status === 200) update(JSON.parse(text));
      else link("lost", "no connection; trying again");
    };
    source = own;
    once();
  };
  $("login").addEventListener("submit", (event) => {
    event.preventDefault();
    aclToken = $("token").value = $("acl-token").value.replace(/[^ -~]/g, "").trim();
    start();
  });

  const start = () => {
    stop();
    if (paused || document.hidden) return;
    link("", "connecting");
    last = Date.now();
    if (aclToken) return poll();
    source = new EventSource("/events");
    source.addEventListener("snapshot", (event) => update(JSON.parse(event.data)));
    source.addEventListener("error", () => {
      link("lost", "no connection; trying again");
      // A browser gives up for good when it is refused.
      if (source && source.readyState === EventSource.CLOSED) poll();
    });
  };
  setInterval(() => {
    if (source && Date.now() - last > 5000) link("lost", "nothing new for " + span(Date.now() - last));
  }, 3000);
  document.addEventListener("visibilitychange", () => (document.hidden ? stop() : start()));
  $("pause").addEventListener("click", () => {
    paused = !paused;
    $("pause").setAttribute("aria-pressed", String(paused));
    if (paused) {
      stop();
      link("", "paused");
    } else start();
  });

  // Ending a connection. The token is remembered by the form, and nowhere else.
  let doomed = null;
  const ask = (conn) => {
    doomed = conn.id;
    write($("kill-id"), String(conn.id));
    write($("kill-peer"), conn.peer);
    write($("kill-error"), "");
    $("kill").showModal();
  };
  $("kill-cancel").addEventListener("click", () => $("kill").close());
  $("kill-form").addEventListener("submit", async (event) => {
    event.preventDefault();
    const id = doomed;
    $("kill-do").disabled = true;
    try {
      const answer = await fetch("/v1/conns/" + id + "/kill", {
        method: "POST",
        headers: { "X-Proconsul-Token": $("token").value.trim() },
      });
      if (answer.ok || answer.status === 404) $("kill").close(); // 404: it has ended by itself
      else write($("kill-error"), await answer.text());
    } catch (error) {
      write($("kill-error"), "The server was not reached, or the pasted text is not a token.");
    } finally {
      $("kill-do").disabled = false;
    }
  });

  start();
})();
