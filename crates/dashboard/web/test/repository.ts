// A compose project in a Git repository, which the account `deploy` releases.

import { execFile } from "node:child_process";
import { mkdir, writeFile } from "node:fs/promises";
import { promisify } from "node:util";
import type { Place } from "./gallery";

const ACCOUNT = "deploy";

export class Repository {
  constructor(private readonly directory: string) {}

  /** Commits a compose file, and returns the commit's short ID. */
  async commit(subject: string, composeFile: string): Promise<string> {
    await mkdir(this.directory, { recursive: true });
    await this.write(composeFile);
    await this.run("git", "init");
    await this.run("git", "add", ".");
    const identity = ["-c", `user.name=${ACCOUNT}`, "-c", `user.email=${ACCOUNT}@lab`];
    await this.run("git", ...identity, "commit", "--message", subject);
    return (await this.run("git", "rev-parse", "HEAD")).slice(0, 7);
  }

  write(composeFile: string): Promise<void> {
    return writeFile(`${this.directory}/compose.yaml`, composeFile);
  }

  async release(place: Place): Promise<void> {
    await this.run("isopod", "up", "--wait", `--cluster=${place === "cluster"}`);
  }

  async storeVariable(place: Place, name: string, value: string): Promise<void> {
    const script = `echo "$1" | isopod env set --cluster=${place === "cluster"} "$0"`;
    await this.run("sh", "-c", script, name, value);
  }

  private async run(program: string, ...words: string[]): Promise<string> {
    const options = { cwd: this.directory, env: { ...process.env, SUDO_USER: "", USER: ACCOUNT } };
    return (await promisify(execFile)(program, words, options)).stdout;
  }
}
