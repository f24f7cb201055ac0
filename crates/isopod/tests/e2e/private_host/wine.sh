# shellcheck shell=bash
# Makes `client` run a program for Windows under Wine.
#
# A Windows program's pipes do not reach a Linux program. So `ssh.exe` and `git.exe` are
# one relay, which sends its working directory and its arguments to a shell behind a loopback port.
mkdir -p /run/wine/bin
cat >/run/wine/relay.c <<'C'
#include <fcntl.h>
#include <io.h>
#include <stdio.h>
#include <winsock2.h>

static SOCKET server;

static void send_word(const char *word) { send(server, word, strlen(word) + 1, 0); }

static DWORD WINAPI pass_input(void *unused) {
    char bytes[65536];
    for (int count; (count = _read(0, bytes, sizeof bytes)) > 0;) send(server, bytes, count, 0);
    return shutdown(server, SD_SEND);
}

int main(int count, char **words) {
    WSADATA library;
    WSAStartup(MAKEWORD(2, 2), &library);
    struct sockaddr_in address = {AF_INET, htons(2200)};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    server = socket(AF_INET, SOCK_STREAM, 0);
    if (connect(server, (void *)&address, sizeof address)) return 255;

    char bytes[65536], status[32];
    sprintf(status, "%lu", GetCurrentProcessId());
    send_word(status);
    send_word(_getcwd(bytes, sizeof bytes));
    sprintf(bytes, "%d", count);
    send_word(bytes);
    for (int index = 0; index < count; index++) send_word(words[index]);

    _setmode(0, _O_BINARY), _setmode(1, _O_BINARY);
    CreateThread(0, 0, pass_input, 0, 0, 0);
    for (int length; (length = recv(server, bytes, sizeof bytes, 0)) > 0;) _write(1, bytes, length);
    sprintf(bytes, "Z:/run/wine/status-%s", status);
    int code = 255;
    FILE *file = fopen(bytes, "r");
    if (file) fscanf(file, "%d", &code);
    return code;
}
C
cat >/run/wine/serve <<'SCRIPT'
#!/bin/bash
read -rd '' id && read -rd '' directory && read -rd '' count
unix() { local path=${1//\\//} && echo "${path#Z:}"; }
for ((index = 0; index < count; index++)); do
    IFS= read -rd '' word
    [[ $word != Z:* ]] || word=$(unix "$word")
    words+=("$word")
done
cd "$(unix "$directory")" || exit
"$(basename "$(unix "${words[0]}")" .exe)" "${words[@]:1}"
echo $? >"/run/wine/status-$id"
SCRIPT
chmod +x /run/wine/serve
x86_64-w64-mingw32-gcc -w -o /run/wine/bin/ssh.exe /run/wine/relay.c -lws2_32
cp /run/wine/bin/{ssh,git}.exe
socat -t 600 TCP-LISTEN:2200,bind=127.0.0.1,reuseaddr,fork EXEC:/run/wine/serve,nofork 2>>/run/relay.log &

# Rust's standard library needs this function of Windows 10, which Wine has only since 8.15.
cat >/run/wine/random.c <<'C'
#include <windows.h>
#include <ntsecapi.h>
__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE bytes, SIZE_T count) { return RtlGenRandom(bytes, count); }
C
x86_64-w64-mingw32-gcc -shared -o /run/wine/bin/bcryptprimitives.dll /run/wine/random.c

export WINEPREFIX=$HOME/wine WINEDEBUG=-all WINEPATH='Z:\run\wine\bin' WINEDLLOVERRIDES='mscoree=;mshtml='
mkdir "$WINEPREFIX"
wineserver --persistent
wine wineboot --init >>/run/wine.log 2>&1
# With a random layout, Wine now and then finds its fixed addresses taken, and crashes at its start.
client() { setarch --addr-no-randomize wine "$CLIENT" "$@"; }
