package main

import (
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
)

// Accepts a WebSocket, and sends each frame back. A frame must have fewer than 126 bytes.
func echo(answer http.ResponseWriter, request *http.Request) {
	connection, input, err := http.NewResponseController(answer).Hijack()
	if err != nil {
		http.Error(answer, err.Error(), http.StatusBadRequest)
		return
	}
	defer connection.Close()
	accept := sha1.Sum([]byte(request.Header.Get("Sec-WebSocket-Key") + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"))
	head := "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: %s\r\n\r\n"
	_, err = fmt.Fprintf(connection, head, base64.StdEncoding.EncodeToString(accept[:]))
	for err == nil {
		// The kind, the length and the mask.
		var start [6]byte
		if _, err = io.ReadFull(input, start[:]); err != nil {
			return
		}
		data := make([]byte, start[1]&0x7f)
		if _, err = io.ReadFull(input, data); err != nil {
			return
		}
		for index := range data {
			data[index] ^= start[2+index%4]
		}
		_, err = connection.Write(append([]byte{start[0], byte(len(data))}, data...))
	}
}
