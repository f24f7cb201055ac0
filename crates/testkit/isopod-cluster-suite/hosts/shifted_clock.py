"""Makes a copy of a static x86-64 program whose wall clock a test can shift.

Linux has no namespace for the wall clock, libfaketime cannot be loaded into a static program, and
an emulator is too slow for a whole cluster. So the copy's `clock_gettime` is replaced. It adds the
modification time of /var/log/clock-offset, which each simulated host has for itself. The machine's
own clock is never set, and the times of files stay right.
"""

import hashlib
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

CLOCK_GETTIME = """
    mov $228, %eax          # clock_gettime(clock, time)
    syscall
    test %edi, %edi         # Only CLOCK_REALTIME is shifted.
    jnz 2f
    mov %rsi, %r8
    sub $144, %rsp          # struct stat
    mov %rsp, %rsi
    lea 3f(%rip), %rdi
    mov $4, %eax            # stat(path, buffer)
    syscall
    test %eax, %eax
    jnz 1f
    mov 88(%rsp), %rax      # st_mtime
    add %rax, (%r8)
1:  add $144, %rsp
    xor %eax, %eax
2:  ret
3:  .asciz "/var/log/clock-offset"
"""


def table(*command):
    """Returns the words of each line of a command's output."""
    return (line.split() for line in subprocess.check_output(command, text=True).splitlines())


def assemble(source):
    with tempfile.NamedTemporaryFile() as output:
        subprocess.run(["as", "-o", output.name], input=source, text=True, check=True)
        subprocess.run(["objcopy", "-O", "binary", "-j", ".text", output.name], check=True)
        return Path(output.name).read_bytes()


def locate(program, function):
    """Returns a function's offset in the file, and its size."""
    symbol = next((it for it in table("nm", "-Spg", program) if it[-1] == function), None)
    if symbol is None:
        raise SystemExit(f"{program} has no symbol {function}: wrong clocks need a program that is not stripped")
    text = next(it for it in table("objdump", "-h", program) if ".text" in it)

    # The columns of nm: address, size, type, name. Those of objdump: index, name, size, VMA, LMA, file offset.
    address, size = int(symbol[0], 16), int(symbol[1], 16)
    text_address, text_offset = int(text[3], 16), int(text[5], 16)
    return address - text_address + text_offset, size


def install():
    """Replaces the hosts' `isopod` by the copy."""
    link = Path(os.environ["HOSTS_DIR"], "bin/isopod")
    program = link.resolve()
    code = assemble(CLOCK_GETTIME)
    offset, size = locate(program, "clock_gettime")
    assert len(code) <= size

    link.unlink()
    shutil.copy(program, link)
    with link.open("r+b") as copy:
        copy.seek(offset)
        copy.write(code)

    # This spares each boot the hashing of the copy. `cargo xtask test` does the same for the unpatched program.
    with link.open("rb") as copy:
        digest = hashlib.file_digest(copy, "sha256").hexdigest()
    facts = link.stat()
    os.environ["ISOPOD_TEST_DIGEST"] = f"{facts.st_ino} {facts.st_size} {int(facts.st_mtime)} sha256:{digest}"


def shift(host, offset_s):
    """Sets how far a host's clock is ahead, whether the host is on or off."""
    new = Path(os.environ["HOSTS_DIR"], host, "log/clock-offset.new")
    new.touch()
    os.utime(new, (offset_s, offset_s))
    new.rename(new.with_suffix(""))
