// The view "Set up a client".

import {use} from "./api.js";
import {clientGuide, pullExample} from "./clients.js";
import {clientsUrl} from "./documents.js";
import {h} from "./dom.js";
import {sentence} from "./format.js";
import {withQuery} from "./route.js";
import {card, copyable, heading, loaded} from "./widgets.js";

/** @param {import("./route.js").Route} route */
export function setup({params}) {
  const url = clientsUrl();
  /** @type {import("./api.js").Resource<{lines: {client: string, line: string, warning?: string}[], why?: string}>} */
  const {data: scripts} = use("/api/v1/setup", 300);
  /** @type {import("./api.js").Resource<Api.ClientConfigs>} */
  const configs = use(withQuery("/api/v1/setup/clients", {url}), 300);
  /** @param {string} client */
  const script = client => scripts?.lines.filter(l => l.client === client).flatMap(l =>
    [h("h3", {}, "With one command, on the client's host"), copyable(l.line),
      ...l.warning ? [h("p.muted", {}, sentence(l.warning))] : [], h("h3", {}, "Or by hand")]);
  return [
    heading("Set up a client", ["Developers find instructions on the ", h("a", {href: url + "/"}, "start page"),
      " too, without the admin permission."]),
    card("Pull by a prefixed name", "", loaded(configs, doc => pullExample(url, doc))),
    card("Configure a mirror", "so that image names stay as they are", loaded(configs, doc => clientGuide(doc, params.get("client"), script)),
      scripts?.why && h("p.muted", {}, `There is no one-line installer${scripts.lines.length > 0 ? " for most clients" : ""}: `,
        sentence(scripts.why))),
  ];
}
