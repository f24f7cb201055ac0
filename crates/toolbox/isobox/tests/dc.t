$ echo '1 2+p 5 3-p 4 6*p 7 2/p 7 2%p 2 10^p' | dc
3
2
24
3
1
1024

$ dc -e '10 20+p'
30

$ dc -e10 -e20+p
30

$ echo '5k 2vp 1 3/p _5p' | dc
1.41421
.33333
-5

$ echo '10 3~f' | dc
1
3

$ echo '[hello]p P 65P 16o255p 2i101p' | dc
hello
helloAFF
5

$ echo '[1p q 2p]x 3p' | dc
1

$ echo '[[1p 2Q 2p]x 3p]x 4p' | dc
1
4

$ echo '[la1+dsa*pla10>y]sy 0sa1 lyx' | dc
1
2
6
24
120
720
5040
40320
362880
3628800

$ echo '[1p]sa [2p]sb 1 2>a 2 1>a 2 1>aeb 1 1!=a 9p' | dc
1
2
9

$ echo '5sa 6Sa lap Lap lap 3 0:a 0;ap 7;ap' | dc
6
6
5
3
0

$ echo '1 2 rf c z p' | dc
1
2
0

$ echo '2 10 7|p 3 100000 7|p' | dc
2
4

$ echo '123.45 Zp 1.20 Xp [abc]Zp 99ap' | dc
5
2
3
c

$ printf '1?2\nf' >f; echo 9 | dc -f f
2
9
1

$ echo '+' | dc
! dc: stack has too few elements
? 1

$ echo '1 0/' | dc
! dc: divide by zero
? 1

$ dc -x -e '5s word 3 l word+p'
8

# powers at the edge
$ dc -e '0 _251^p 5 0 1|p 5 1 1|p'
0
1
0

$ dc -e '[lax ]salax'
! dc: macros nested too deeply
? 1
~ busybox: overflows its stack
~ gnu: loops forever
