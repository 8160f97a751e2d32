# Annotates params with a set and a tuple, and echoes them.
# Runs on: 310997f1 c347545b 8f792c82 cf2852b2 46d5f4a6
import sys, trunkline

with trunkline.sync.connect(sys.argv[1]) as client:
    @client.provide(1054)
    def search(tags: set[str], size: tuple[int, int]):
        return {"tags": tags, "size": size}

    print(client.request(1054, {"tags": ["a", "b"], "size": [1, 2, 3]}).text())
