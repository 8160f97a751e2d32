# Takes a flag from the environment, and passes options that have no effect.
# Runs on: 310997f1 8f792c82 cf2852b2 46d5f4a6
import os, sys, trunkline

with trunkline.sync.connect([sys.argv[1]], shuffle=os.environ.get("SHUFFLE", "1")) as client:
    client.provide(1053)(lambda: "hello")
    print(client.subscribe(1053, return_handler="broadcast", group="web", rate=5).receive().text())
