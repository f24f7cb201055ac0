// Interactive shells in containers and pods.

import { openSocket, request, requestText, stream } from "./transport";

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
  return (signal, { onOpen, onData }) =>
    new Promise((resolve, reject) => {
      const socket = openSocket(
        `cluster-exec${podPath}/exec?${query}`,
        "v4.channel.k8s.io",
        signal,
      );
      const send = (channel: number, text: string) =>
        socket.send(new TextEncoder().encode(String.fromCharCode(channel) + text));
      let failure: string | undefined =
        "The cluster refused the terminal. It needs a running container and the right to create pods/exec.";
      socket.onopen = () => {
        failure = undefined;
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
      socket.onclose = () => (failure ? reject(new Error(failure)) : resolve());
    });
}
