$ env printf '%s-%s\n' a b c
a-b
c-

$ env printf '%d %i %u %o %x %X %c\n' 10 -10 10 8 255 255 abc
10 -10 10 10 ff FF a

$ env printf '%5.2f|%-8s|%08d|%+d|%e\n' 3.14159 ab 42 7 1000
 3.14|ab      |00000042|+7|1.000000e+03

# escapes in the format, and by %b in a word
$ env printf 'a\tb\n%b|%s\n' 'c\td' 'c\td'
a	b
c	d|c\td

# a character's number, and widths that are arguments
$ env printf '%d %*d|%-*s|\n' "'A" 5 42 4 x
65    42|x   |

$ env printf '%d\n' x 2>/dev/null
0
? 1

$ env printf 2>/dev/null
? 1

$ env printf '%z\n' 2>/dev/null
? 1

$ env printf 'a\n' >/dev/full 2>/dev/null
? 1
~ busybox: says 0

# messages come where the output is that they are about
$ env printf '%d\n' 1 - 2 bad 3 2>&1
1
printf: invalid number '-'
0
2
printf: invalid number 'bad'
0
3
? 1
~ gnu: says it in other words

$ env printf '%d\n' '' 2>&1
printf: invalid number ''
0
? 1
~ gnu: says it in other words, or nothing

# an empty width or precision is 0
$ env printf '%*d|%.*s|\n' '' 5 '' text 2>/dev/null
5||
