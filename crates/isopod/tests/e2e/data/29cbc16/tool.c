// The only program in the fixture's images: `tool cat FILE`, `tool write FILE TEXT`,
// `tool rm FILE`, `tool exit DIGIT` (prints a line to each stream first). x86-64, no C library.

static long sys(long number, long a, long b, long c) {
    __asm__ volatile("syscall" : "+a"(number) : "D"(a), "S"(b), "d"(c) : "rcx", "r11", "memory");
    return number;
}

static long put(long fd, const char *text) {
    long length = 0;
    while (text[length]) length++;
    return sys(1, fd, (long)text, length);
}

static long run(char **argv) {
    char buffer[256];
    switch (argv[1][0]) {
    case 'c': {
        long length = sys(0, sys(2, (long)argv[2], 0, 0), (long)buffer, sizeof buffer);
        return length < 0 || sys(1, 1, (long)buffer, length) < 0;
    }
    case 'w': return put(sys(2, (long)argv[2], 01101, 0644), argv[3]) < 0;
    case 'r': return sys(87, (long)argv[2], 0, 0) < 0;
    default: put(1, "out\n"), put(2, "err\n"); return argv[2][0] - '0';
    }
}

void start(long *stack) { sys(60, run((char **)(stack + 1)), 0, 0); }
__asm__(".globl _start\n_start: mov %rsp, %rdi\ncall start");
