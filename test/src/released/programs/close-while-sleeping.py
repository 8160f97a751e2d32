# Closes a client while its generator sleeps.
# Runs on: 310997f1 8f792c82 cf2852b2 46d5f4a6
import sys, time, trunkline

polls = []
with trunkline.sync.connect(sys.argv[1]) as client:
    @client.provide(1055)
    def weather():
        while True:
            polls.append(1)
            yield {"degrees": 21}
            time.sleep(4.5)

    with client.subscribe(1055) as values:
        print(values.receive(5).text())
        time.sleep(0.1)
print("polls:", len(polls))
