// Deploys fixture/gallery as a user does in a terminal, and visits it.

import { execFile } from "node:child_process";
import https from "node:https";
import { promisify } from "node:util";
import { isopod } from "./harness";

export type Place = "engine" | "cluster";

/** The cluster's proxy has the usual ports. */
const HTTPS_PORTS = { engine: 8443, cluster: 443 };
const DOMAIN = "gallery.localhost";

/** Runs a compose command on the project. */
export function onGallery(place: Place, command: string, ...words: string[]): Promise<string> {
  const flags = ["--project-name=gallery", `--cluster=${place === "cluster"}`];
  return isopod(...command.split(" "), ...flags, ...words);
}

export async function openEngineProxy(): Promise<void> {
  await isopod("proxy", "set", "--http-port=8180", `--https-port=${HTTPS_PORTS.engine}`);
}

export async function releaseGallery(place: Place, image: string, ...flags: string[]) {
  const words = ["up", "--wait", ...(place === "cluster" ? ["--cluster"] : []), ...flags];
  const options = { cwd: "test/fixture/gallery", env: { ...process.env, IMAGE: image } };
  await promisify(execFile)("isopod", words, options);
}

/** Deploys it as a push does, so that the server has its files. */
export async function pushGallery(): Promise<void> {
  const script =
    "tar -C test/fixture/gallery -c . | isopod up --project-name=gallery --accept=input -";
  await promisify(execFile)("sh", ["-ec", script]);
}

/** Returns the status and the body of a visitor's request. */
export function requestGallery(place: Place, path: string): Promise<string> {
  const options = {
    host: "127.0.0.1",
    port: HTTPS_PORTS[place],
    path,
    servername: DOMAIN,
    headers: { host: DOMAIN },
    // The certificate is from the fixture's private CA.
    rejectUnauthorized: false,
  };
  return new Promise((resolve, reject) => {
    const request = https.get(options, async (response) => {
      let body = "";
      for await (const piece of response) body += piece;
      resolve(`${response.statusCode} ${body}`.trim());
    });
    request.on("error", reject);
  });
}
