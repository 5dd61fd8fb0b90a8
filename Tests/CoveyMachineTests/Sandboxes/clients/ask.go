// Answers each line "URL TOKEN" with the site's reply, over HTTP/2.
package main

import (
	"fmt"
	"io"
	"net/http"
	"strings"
)

func ask(url, token string) (string, error) {
	defer http.DefaultClient.CloseIdleConnections()
	request, _ := http.NewRequest("GET", url, nil)
	request.Header.Set("Authorization", "Bearer "+token)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.ProtoMajor != 2 {
		return "", fmt.Errorf("got %s", response.Proto)
	}
	body, err := io.ReadAll(response.Body)
	return strings.TrimSpace(string(body)), err
}

func main() {
	for {
		var url, token string
		if _, err := fmt.Scanln(&url, &token); err != nil {
			return
		}
		reply, err := ask(url, token)
		if err != nil {
			reply = "failed: " + err.Error()
		}
		fmt.Println(reply)
	}
}
