// Puts keys with etcd's own Go client, and prints the puts a second.
//
//	puts -endpoint ADDRESS [-connections N] [-clients N] [-seconds N]
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The same keys and values as isopod-store-load's.
const (
	keyCount   = 100_000
	valueBytes = 256
	warmUp     = time.Second
)

func main() {
	endpoint := flag.String("endpoint", "127.0.0.1:2379", "the store's address")
	connectionCount := flag.Int("connections", 100, "connections")
	clientCount := flag.Int("clients", 1000, "clients, each with one call at a time")
	seconds := flag.Int("seconds", 3, "time to measure, after a second that does not count")
	flag.Parse()

	connections := make([]*clientv3.Client, *connectionCount)
	for index := range connections {
		connection, err := clientv3.New(clientv3.Config{Endpoints: []string{*endpoint}})
		if err != nil {
			log.Fatal(err)
		}
		connections[index] = connection
	}

	var done atomic.Int64
	for index := range *clientCount {
		go putForever(connections[index%len(connections)], &done)
	}

	time.Sleep(warmUp)
	began, before := time.Now(), done.Load()
	time.Sleep(time.Duration(*seconds) * time.Second)
	fmt.Printf("%.0f\n", float64(done.Load()-before)/time.Since(began).Seconds())
}

func putForever(connection *clientv3.Client, done *atomic.Int64) {
	value := strings.Repeat("v", valueBytes)
	for {
		key := fmt.Sprintf("/registry/load/%08d", rand.IntN(keyCount))
		if _, err := connection.Put(context.Background(), key, value); err != nil {
			log.Fatal(err)
		}
		done.Add(1)
	}
}
