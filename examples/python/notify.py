"""Pushes an event. It needs a service 1300 with "push": true and the param `user`."""

import trunkline

with trunkline.sync.connect("tcp://127.0.0.1:7400") as client:
    result = trunkline.sync.push(client, 1300, {"text": "Your export is ready"}, params={"user": "ada"})
    print(result.sequence, result.subscribed)
