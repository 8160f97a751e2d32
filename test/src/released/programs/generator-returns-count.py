# Returns the number of readings from a generator.
# Runs on: c347545b 8f792c82 cf2852b2 46d5f4a6
import sys, trunkline

with trunkline.sync.connect(sys.argv[1]) as client:
    @client.provide(1081)
    def poll():
        yield trunkline.Response({"celsius": 20}, key="oven")
        return 1

    print(client.request(1081).json())
