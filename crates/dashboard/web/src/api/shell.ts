// Interactive shells in containers and pods.

import { type ProjectName, routeOf } from "./site";
import { hasStatus, openSocket, request, requestText, stream } from "./transport";

const COMMAND = [
  "sh",
  "-c",
  "export TERM=xterm-256color; command -v bash >/dev/null && exec bash; exec sh",
];

/** The channels of Kubernetes' remote command protocol. Each message starts with one. */
const CHANNEL = { stdin: 0, stdout: 1, status: 3, resize: 4 };

export interface ShellInput {
  write(keys: string): void;
  resize(columns: number, rows: number): void;
}

export interface ShellHandlers {
  onOpen(input: ShellInput): void;
  onData(bytes: Uint8Array): void;
}

/** Runs a shell, and resolves when it has ended. */
export type Shell = (signal: AbortSignal, handlers: ShellHandlers) => Promise<void>;

export function containerShell(id: string): Shell {
  return async (signal, { onOpen, onData }) => {
    const body = {
      Cmd: COMMAND,
      Tty: true,
      AttachStdin: true,
      AttachStdout: true,
      AttachStderr: true,
    };
    const route = `engine/containers/${id}/exec`;
    const { Id } = await request<{ Id: string }>(route, { method: "POST", body, signal });
    // A resize fails only when the shell has ended, which the stream reports.
    const resize = (columns: number, rows: number) =>
      requestText(`engine/exec/${Id}/resize?w=${columns}&h=${rows}`, { method: "POST" }).catch(
        () => {},
      );
    await stream(`engine-exec/exec/${Id}/start`, signal, {
      onOpen: (socket) => onOpen({ write: (keys) => socket?.send(keys), resize }),
      onData,
    });
  };
}

export function podShell(podPath: string, container: string): Shell {
  const query = new URLSearchParams({ container, stdin: "true", stdout: "true", tty: "true" });
  for (const word of COMMAND) query.append("command", word);
  return channelShell(`cluster-exec${podPath}/exec?${query}`, async () => {
    return "The cluster refused the terminal. It needs a running container and the right to create pods/exec.";
  });
}

export function applicationShell(project: ProjectName, instance: string): Shell {
  return async (signal, handlers) => {
    const route = await routeOf(project, "terminal", { instance });
    // A page cannot read why a handshake has failed, but a plain request gets the same refusal.
    const explain = async () => {
      const error = await request(`site/${route}`, { signal }).catch((it) => it);
      return hasStatus(error, 400) ? "The shell cannot start." : (error as Error).message;
    };
    return channelShell(`site-terminal/${route}`, explain)(signal, handlers);
  };
}

function channelShell(route: string, explainRefusal: () => Promise<string>): Shell {
  return (signal, { onOpen, onData }) =>
    new Promise((resolve, reject) => {
      const socket = openSocket(route, "v4.channel.k8s.io", signal);
      const send = (channel: number, text: string) =>
        socket.send(new TextEncoder().encode(String.fromCharCode(channel) + text));
      let isOpen = false;
      let failure: string | undefined;
      socket.onopen = () => {
        isOpen = true;
        onOpen({
          write: (keys) => send(CHANNEL.stdin, keys),
          resize: (Width, Height) => send(CHANNEL.resize, JSON.stringify({ Width, Height })),
        });
      };
      socket.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => {
        const message = new Uint8Array(data);
        const payload = message.subarray(1);
        if (message[0] === CHANNEL.stdout) onData(payload);
        if (message[0] === CHANNEL.status && payload.length > 0) {
          failure = JSON.parse(new TextDecoder().decode(payload)).message;
        }
      };
      socket.onclose = async () => {
        if (!isOpen) failure = await explainRefusal();
        if (failure) reject(new Error(failure));
        else resolve();
      };
    });
}
