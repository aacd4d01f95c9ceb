// The far system of the HTTP directions, on Go's net/http. Both commands keep messages in a file, as lines of JSON.
//
//	httppeer receive ADDRESS FILE              appends each request to FILE before it answers
//	httppeer post URL FILE CONNECTIONS         posts each message until it is accepted, and prints the seconds that took
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strconv"
	"sync"
	"time"
)

type message struct {
	Payload []byte            `json:"payload"`
	Headers map[string]string `json:"headers"`
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func receive(address, path string) {
	file := must(os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600))
	log.Fatal(http.ListenAndServe(address, http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
		payload, err := io.ReadAll(request.Body)
		if err != nil {
			response.WriteHeader(http.StatusInternalServerError)
			return
		}
		received := message{payload, map[string]string{}}
		for name := range request.Header {
			received.Headers[name] = request.Header.Get(name)
		}
		// The leading newline ends a line that a kill cut short.
		must(file.Write(fmt.Appendf(nil, "\n%s\n", must(json.Marshal(received)))))
	})))
}

func accepted(client *http.Client, url string, next message) bool {
	request := must(http.NewRequest(http.MethodPost, url, bytes.NewReader(next.Payload)))
	for name, value := range next.Headers {
		request.Header.Set(name, value)
	}
	response, err := client.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusServiceUnavailable {
		log.Fatalf("%s: %s", response.Status, body)
	}
	return response.StatusCode == http.StatusOK
}

func post(url, path string, connections int) {
	lines := bytes.Split(bytes.TrimSpace(must(os.ReadFile(path))), []byte("\n"))
	messages := make(chan message, len(lines))
	for _, line := range lines {
		var next message
		must(0, json.Unmarshal(line, &next))
		messages <- next
	}
	close(messages)
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{MaxIdleConnsPerHost: connections}}
	started := time.Now()
	var workers sync.WaitGroup
	for range connections {
		workers.Go(func() {
			for next := range messages {
				for !accepted(client, url, next) {
					time.Sleep(200 * time.Millisecond)
				}
			}
		})
	}
	workers.Wait()
	fmt.Println(time.Since(started).Seconds())
}

func main() {
	if os.Args[1] == "receive" {
		receive(os.Args[2], os.Args[3])
	} else {
		post(os.Args[2], os.Args[3], must(strconv.Atoi(os.Args[4])))
	}
}
