// The documents of the admin API that several views use.

import {request, setClusterSize, use} from "./api.js";
import {setClock} from "./format.js";

/** @returns {import("./api.js").Resource<Api.Session>} */
export const useSession = () => use("/api/v1/session", 60);

/** @returns {import("./api.js").Resource<Api.Status>} */
export const useStatus = () => use("/api/v1/status", 3, async () => {
  const status = await (await request("/api/v1/status")).json();
  setClock(status.now);
  setClusterSize(status.cluster?.members.length ?? 1);
  return status;
});

/** @returns {import("./api.js").Resource<{images: Api.Recall[]}>} */
export const useRecalls = () => use("/api/v1/recalls", 5);

/** @returns {import("./api.js").Resource<{failures: Api.Failure[], silent?: string[]}>} */
export const useFailures = () => use("/api/v1/failures?here=false", 10);

/** @returns {import("./api.js").Resource<Api.Report>} */
export const useReport = () => use("/api/v1/report?here=false", 30);

/** Returns the URL of the client listener. The server leaves out the host if it is that of the admin listener. */
export const clientsUrl = () => (useSession().data?.url ?? "").replace("//:", `//${location.hostname}:`);
